// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { checkJob, DoubtError } from "./check";

/**
 * Returns checkJob() for a form, and a checkbox that overrides a DoubtError. The checkbox applies only to the value that caused the error.
 */
export function useJobCheck() {
  const [doubted, setDoubted] = useState<string>();

  async function check(topic: string, value: string, field: (name: string) => string) {
    const subject = JSON.stringify([topic, value]);
    try {
      await checkJob(topic, value, doubted === subject && field("confirmed") !== "");
    } catch (error) {
      if (error instanceof DoubtError) setDoubted(subject);
      throw error;
    }
  }

  const override = doubted && (
    <label key={doubted}>
      <input type="checkbox" name="confirmed" /> Use it anyway; the workers can handle it
    </label>
  );
  return { check, override };
}
