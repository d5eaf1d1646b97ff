// The field for the number of replicas of a new topic or queue.

import { warning } from "./dialog.js";
import { field, input } from "./widgets.js";

const TWO_REPLICAS =
  "A partition with 2 replicas survives no failure, because each write needs a majority, which means both replicas. " +
  "Use 3 replicas to survive the loss of a broker.";

export function replicasField() {
  const box = input("replicas", { type: "number", min: "1", placeholder: "default" });
  const caution = Object.assign(warning(TWO_REPLICAS), { hidden: true });
  box.addEventListener("input", () => (caution.hidden = box.valueAsNumber !== 2));

  return { element: field("Replicas", box), warning: caution, value: () => box.valueAsNumber || undefined };
}
