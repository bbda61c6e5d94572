// SPDX-License-Identifier: Apache-2.0
import { Fragment, useLayoutEffect, useMemo, useState, type KeyboardEvent, type MouseEvent, type ReactNode } from "react";
import { useKept, useSize } from "../hooks";
import { currentVisit } from "../visits";

export interface Column<T> {
  title: string;
  cell: (row: T) => ReactNode;
  /** Makes the column sortable. */
  sort?: (row: T) => number | string;
  isNumber?: boolean;
  width?: string;
  /** In a stacked table, the cell has a line of its own. */
  isWide?: boolean;
  /** A long text continues on a second line. */
  wraps?: boolean;
}

interface Props<T> {
  label: string;
  columns: Column<T>[];
  rows: T[];
  rowKey: (row: T) => string | number;
  /** Shown if there are no rows. */
  empty?: ReactNode;
  /** The table takes the height of the window instead of a dozen rows. */
  isTall?: boolean;
  /** The title of the column that sorts the rows at first. */
  descendingBy?: string;
  /** Below this width, the table is stacked. */
  minWidth?: number;
  /** Returns a text of any length to show below the row. A table with this option renders all of its rows, not only those in view. */
  detail?: (row: T) => ReactNode;
}

const ROW_HEIGHT = 41;
const EXTRA_ROWS = 6;
const COLUMN_WIDTH = 84;
const TABLE_WIDTH_MIN = 420;

/** A stacked row has its first cell and each wide one on a line of its own, and the others in pairs. See tables.css. */
function stack<T>(columns: Column<T>[]) {
  const narrow = columns.slice(1).filter((column) => !column.isWide);
  const paired = narrow.slice(0, narrow.length - (narrow.length % 2));
  return { paired, height: 45 + 24 * (columns.length - 1 - paired.length / 2) };
}

/** Arrow keys move the focus between the links of neighboring rows. */
function moveFocus(event: KeyboardEvent) {
  const row = event.target instanceof Element ? event.target.closest("tr") : null;
  const rows = [...event.currentTarget.querySelectorAll("tr[data-key]")];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  const next = row && step ? rows[rows.indexOf(row) + step] : undefined;
  const target = next?.querySelector<HTMLElement>("a, button");
  if (!target) return;
  event.preventDefault();
  target.focus();
}

/** A cell that is cut off shows its whole text as a tooltip. */
function explainCut({ target }: MouseEvent) {
  const cell = target instanceof Element ? target.closest<HTMLElement>(".wraps, td") : null;
  if (cell) cell.title = cell.scrollWidth > cell.clientWidth || cell.scrollHeight > cell.clientHeight + 1 ? cell.innerText : "";
}

const scrollName = (label: string) => `scroll of ${label}`;

function keepScroll(label: string, top: number) {
  currentVisit().values[scrollName(label)] = top;
}

/** A sortable table that renders only the rows in view, so the number of rows hardly matters. If its columns do not fit, it stacks them. */
export function Table<T>({ label, columns, rows, rowKey, empty, isTall, descendingBy, minWidth = TABLE_WIDTH_MIN, detail }: Props<T>) {
  const [ref, { width, height }] = useSize<HTMLDivElement>();
  const [topRow, setTopRow] = useState(0);
  const [chosenOrder, setOrder] = useKept<{ title: string; sign: number }>(`order of ${label}`);
  const order = useMemo(() => chosenOrder ?? (descendingBy ? { title: descendingBy, sign: -1 } : undefined), [chosenOrder, descendingBy]);
  const sortKey = columns.find((column) => column.title === order?.title)?.sort;

  const sorted = useMemo(() => {
    if (!sortKey || !order) return rows;
    return rows
      .map((row) => ({ row, key: sortKey(row) }))
      .sort((a, b) => (a.key < b.key ? -order.sign : a.key > b.key ? order.sign : 0))
      .map(({ row }) => row);
  }, [rows, sortKey, order]);

  const isStacked = width > 0 && columns.length > 2 && width < Math.max(columns.length * COLUMN_WIDTH, minWidth);
  const stacked = stack(columns);
  const rowHeight = isStacked ? stacked.height : ROW_HEIGHT;
  const span = detail ? sorted.length : Math.ceil(height / rowHeight) + 2 * EXTRA_ROWS;
  const first = Math.max(0, Math.min(topRow - EXTRA_ROWS, sorted.length - span));
  const visible = sorted.slice(first, first + span);

  const isLaidOut = rows.length > 0 && width > 0;
  useLayoutEffect(() => {
    if (isLaidOut) ref.current?.scrollTo(0, Number(currentVisit().values[scrollName(label)] ?? 0));
  }, [isLaidOut, label, ref]);

  function onScroll({ scrollTop }: Element) {
    if (isLaidOut) keepScroll(label, scrollTop);
    setTopRow(Math.floor(scrollTop / rowHeight));
  }

  const sortBy = ({ title, isNumber }: Column<T>) => setOrder({ title, sign: order?.title === title ? -order.sign : isNumber ? -1 : 1 });
  const spacer = (n: number) => n > 0 && <tr aria-hidden="true" style={{ height: n * rowHeight }} />;

  return (
    <div ref={ref} className={isTall ? "table tall" : "table"} onScroll={(e) => onScroll(e.currentTarget)}>
      {rows.length === 0 ? (
        empty
      ) : (
        <table aria-label={label} aria-rowcount={rows.length + 1} className={isStacked ? "stacked" : undefined}>
          <thead>
            <tr>
              {columns.map((column) => (
                <th
                  key={column.title}
                  className={column.isNumber ? "number" : undefined}
                  style={{ width: isStacked ? undefined : column.width }}
                  aria-sort={order?.title !== column.title ? undefined : order.sign > 0 ? "ascending" : "descending"}
                >
                  {column.sort ? <button onClick={() => sortBy(column)}>{column.title}</button> : column.title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody onKeyDown={moveFocus} onMouseOver={explainCut}>
            {spacer(first)}
            {visible.map((row, i) => (
              <Fragment key={rowKey(row)}>
                <tr data-key={rowKey(row)} aria-rowindex={first + i + 2} style={{ height: rowHeight }}>
                  {columns.map((column, k) => {
                    const cell = column.cell(row);
                    // A name in the first cell explains itself, but a number does not.
                    const label = k > 0 || typeof cell === "number" ? column.title : undefined;
                    return (
                      <td key={column.title} data-label={label} data-paired={stacked.paired.includes(column) || undefined} className={column.isNumber ? "number" : undefined}>
                        {column.wraps && !isStacked ? <div className="wraps">{cell}</div> : cell}
                      </td>
                    );
                  })}
                </tr>
                {!!detail?.(row) && (
                  <tr className="detail">
                    <td colSpan={columns.length}>{detail(row)}</td>
                  </tr>
                )}
              </Fragment>
            ))}
            {spacer(sorted.length - first - visible.length)}
          </tbody>
        </table>
      )}
    </div>
  );
}
