import { useLayoutEffect } from "preact/hooks";

export function useWindowEvent<E extends Event>(name: string, listener: (event: E) => void) {
  useLayoutEffect(() => {
    addEventListener(name, listener as EventListener);
    return () => removeEventListener(name, listener as EventListener);
  }, [name, listener]);
}
