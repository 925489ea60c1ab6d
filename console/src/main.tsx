import "uplot/dist/uPlot.min.css";
import "./styles/theme.css";
import "./styles/layout.css";
import "./styles/controls.css";
import "./styles/data.css";
import { render } from "preact";
import { App } from "./shell/App";
import { restoreTheme } from "./shell/theme";
import { protectText } from "./ui/text";

protectText();
restoreTheme();
render(<App />, document.getElementById("app") ?? document.body);
