// SPDX-License-Identifier: Apache-2.0
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { watchSession } from "./session";
import { initialTheme } from "./theme";
import { watchVisits } from "./visits";
import "./styles/theme.css";
import "./styles/layout.css";
import "./styles/controls.css";
import "./styles/tables.css";
import "./styles/entries.css";
import "./styles/graphics.css";
import "./styles/jobs.css";

document.documentElement.dataset.theme = initialTheme();
const root = document.getElementById("root");
void watchSession().then(() => {
  watchVisits();
  if (root) createRoot(root).render(<App />);
});
