// SPDX-License-Identifier: Apache-2.0
import type { ButtonHTMLAttributes } from "react";
import { useDenial, type Need } from "../permissions";

/** A button that is disabled, and says why, unless the user has all the rights in `needs`. */
export function ActionButton({ needs, disabled, title, className = "button", ...rest }: { needs: Need[] } & ButtonHTMLAttributes<HTMLButtonElement>) {
  const denial = useDenial()(...needs);
  return <button {...rest} className={className} disabled={disabled || denial !== undefined} title={denial ?? title} />;
}
