import { useState } from "preact/hooks";
import { hasStatus, token, UNAUTHENTICATED } from "../api/client";
import { Grants } from "../api/grants";
import { useResource } from "../api/resource";
import type { Session } from "../api/types";
import { useWindowEvent } from "../lib/events";
import { Loaded } from "../ui/states";
import { Layout } from "./Layout";
import { Login } from "./Login";

const SESSION_POLL_MS = 30_000;

export function App() {
  const [login, setLogin] = useState<{ revoked: boolean }>();
  const signOut = (revoked: boolean) => {
    token.clear();
    setLogin((shown) => shown ?? { revoked });
  };
  useWindowEvent(UNAUTHENTICATED, () => signOut(token.get() !== null));
  return login ? (
    <Login revoked={login.revoked} onSignedIn={() => setLogin(undefined)} />
  ) : (
    <SignedIn onSignOut={() => signOut(false)} />
  );
}

function SignedIn({ onSignOut }: { onSignOut: () => void }) {
  const { data, error } = useResource<Session>("/session", SESSION_POLL_MS);
  return (
    <Loaded from={data || hasStatus(error, 401) ? { data } : { error }}>
      {(session) => (
        <Grants.Provider value={session.grants}>
          <Layout session={session} onSignOut={onSignOut} />
        </Grants.Provider>
      )}
    </Loaded>
  );
}
