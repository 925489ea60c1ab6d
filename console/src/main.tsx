import "uplot/dist/uPlot.min.css";
import { render } from "preact";
import { get, toError } from "./api/client";
import type { Overview } from "./api/types";

get<Overview>("/overview").then(
  ({ queues }) => render(<ul>{queues.map((queue) => <li key={queue.name}>{queue.name}: lag {queue.lag_messages}</li>)}</ul>, document.body),
  (error) => render(<p role="alert">{toError(error).message}</p>, document.body),
);
