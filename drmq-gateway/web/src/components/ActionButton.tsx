// SPDX-License-Identifier: Apache-2.0
import type { ButtonHTMLAttributes } from "react";
import { useDenial, type Need } from "../permissions";
import { useSession } from "../session";

/** A button that changes something. It is left out unless the user has all the rights in `needs`, and is disabled in a read-only session. */
export function ActionButton({ needs, disabled, title, className = "button", ...rest }: { needs: Need[] } & ButtonHTMLAttributes<HTMLButtonElement>) {
  const denial = useDenial()(...needs);
  const { session } = useSession();

  if (!session || denial) return null;
  return <button {...rest} className={className} disabled={disabled || session.read_only} title={session.read_only ? "This session is read-only." : title} />;
}
