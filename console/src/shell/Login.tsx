import { useLayoutEffect, useState } from "preact/hooks";
import { get, hasStatus, toError, token } from "../api/client";
import { onSubmit, type FormValues } from "../lib/form";
import { Field } from "../ui/Field";
import { Icon } from "../ui/Icon";
import { ErrorNotice } from "../ui/states";
import { setPageTitle } from "../ui/text";

const INVALID = new Error("This token is not valid.");

export function Login({ revoked, onSignedIn }: { revoked: boolean; onSignedIn: () => void }) {
  const [error, setError] = useState(revoked ? new Error("Your token is no longer valid.") : undefined);
  useLayoutEffect(() => {
    setPageTitle("Sign in");
    document.querySelector("input")?.focus();
  }, []);
  const signIn = (values: FormValues) => {
    // Anything else cannot be sent in a header.
    if (!/^[!-~]+$/.test(values.text("token"))) return setError(INVALID);
    token.set(values.text("token"));
    get("/session").then(onSignedIn, (failure) => setError(hasStatus(failure, 401) ? INVALID : toError(failure)));
  };
  return (
    <main class="login">
      <form class="card stack" onSubmit={onSubmit(signIn)}>
        <h1 class="brand">
          <Icon name="logo" />
          Sign in to HQueue
        </h1>
        <Field label="Token" name="token" type="password" required hint="It is kept until you close this tab." />
        <ErrorNotice error={error} />
        <button class="primary">Sign in</button>
        <p class="muted">
          Create a token with <code>hqueue auth add</code>.
        </p>
      </form>
    </main>
  );
}
