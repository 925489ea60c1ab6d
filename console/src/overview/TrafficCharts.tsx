import { useHistory } from "../api/figures";
import { count, rate } from "../lib/format";
import { withHistory } from "../lib/series";
import { Chart, COLORS, FAILED_LINE } from "../ui/Chart";
import type { Traffic } from "./history";

export function TrafficCharts({ queue, live }: { queue?: string; live: Traffic[] }) {
  const samples = withHistory(useHistory(queue), live);
  return (
    <div class="columns">
      <Chart
        title="Throughput"
        samples={samples}
        format={rate}
        lines={[
          { field: "published", label: "Published", color: COLORS.blue },
          { field: "delivered", label: "Delivered", color: COLORS.green },
          FAILED_LINE,
        ]}
      />
      <Chart title="Lag" samples={samples} format={count} lines={[{ field: "lag", label: "Messages", color: COLORS.amber }]} />
    </div>
  );
}
