// SPDX-License-Identifier: Apache-2.0
import { useEffect, useState } from "react";
import { getProvider, type Provider } from "../api";
import { errorText } from "../hooks";
import { beginLogin } from "../oidc";

const RETRY_MS = 2000;

/** It appears if the cluster has an identity provider with a client for the dashboard. */
export function ProviderButton({ onError }: { onError: (text: string) => void }) {
  const [provider, setProvider] = useState<Provider>();

  useEffect(() => {
    if (provider) return;
    const load = () => void getProvider().then(setProvider, () => undefined);
    const timer = setInterval(load, RETRY_MS);
    load();
    return () => clearInterval(timer);
  }, [provider]);

  if (!provider?.issuer || !provider.client_id) return null;
  return (
    <button type="button" className="button primary" onClick={() => void getProvider().then(beginLogin).catch((error: unknown) => onError(errorText(error)))}>
      Log in with {provider.issuer.split("/")[2]}
    </button>
  );
}
