// SPDX-License-Identifier: Apache-2.0
import { Field } from "../components/Field";

export function RoleField({ role = "user" }: { role?: string }) {
  return (
    <Field label="Role">
      <select name="role" defaultValue={role}>
        <option value="user">User: only what its rules grant</option>
        <option value="monitor">Monitor: also sees all names and metrics</option>
        <option value="admin">Administrator</option>
      </select>
    </Field>
  );
}
