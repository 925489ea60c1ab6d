import { useGrants } from "../api/grants";
import type { Subscription } from "../api/types";
import { AddSubscriber } from "../subscriber/SubscriberForms";
import { SubscriberList } from "../subscriber/SubscriberList";
import { openDialog } from "../ui/overlays";

export function Subscribers({
  queue,
  rows,
  total,
  deadLetters,
}: {
  queue: string;
  rows: Subscription[];
  total: number;
  deadLetters: Map<string, number>;
}) {
  const add = useGrants(queue)("admin") && (
    <button onClick={() => openDialog(<AddSubscriber queue={queue} />)}>Add subscriber</button>
  );
  const listed = rows.map((row) => ({ ...row, queue, dead_letters: deadLetters.get(row.name) ?? 0 }));
  return <SubscriberList title="Subscribers" rows={listed} total={total} queue={queue} actions={add} />;
}
