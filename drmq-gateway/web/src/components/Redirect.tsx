// SPDX-License-Identifier: Apache-2.0
import { useEffect } from "react";

/** Replaces the address, so that Back skips it. */
export function Redirect({ to }: { to: string }) {
  useEffect(() => location.replace(to), [to]);
  return null;
}
