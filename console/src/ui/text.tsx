// Keeps users' text from reordering the page. It applies to everything that is rendered, so no component has to remember it,
// and data keeps its exact characters for copying and for requests.
import { Fragment, options, type ComponentChildren, type VNode } from "preact";
import { isDirectional, nameOfControl, revealControls, splitControls, splitPhrases } from "../lib/bidi";

const TEXT_ATTRIBUTES = ["title", "aria-label", "placeholder"];

/** The style tells a control character from a text that only spells its name. */
const Control = ({ character }: { character: string }): VNode => (
  <bdi dir="ltr" class="control" title="An invisible character that changes the direction of text">
    {nameOfControl(character)}
  </bdi>
);

const markControls = (text: string): ComponentChildren[] =>
  splitControls(text).map((piece, i) => (i % 2 ? <Control character={piece} /> : piece));

function protect(children: ComponentChildren): ComponentChildren {
  if (Array.isArray(children)) return children.map(protect);
  if (typeof children !== "string" || !isDirectional(children)) return children;
  const pieces = splitPhrases(children).flatMap((piece, i) =>
    i % 2 ? <bdi dir="rtl">{markControls(piece)}</bdi> : markControls(piece),
  );
  return <bdi dir="ltr">{pieces}</bdi>;
}

/** From now on, control characters are shown by name, and right-to-left phrases are isolated. */
export function protectText(): void {
  const next = options.vnode?.bind(options);
  options.vnode = (vnode) => {
    const props = vnode.props as Record<string, ComponentChildren>;
    // `bdi` elements are the result of `protect`.
    if (vnode.type === Fragment || (typeof vnode.type === "string" && vnode.type !== "bdi")) {
      props.children = protect(props.children);
      for (const name of TEXT_ATTRIBUTES) {
        const value = props[name];
        if (typeof value === "string") props[name] = revealControls(value);
      }
    }
    next?.(vnode);
  };
}

export function setPageTitle(title: string): void {
  document.title = `${revealControls(title)} · HQueue`;
}
