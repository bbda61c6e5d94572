// SPDX-License-Identifier: Apache-2.0
import { useMemo, useState, type KeyboardEvent, type ReactNode } from "react";
import { useSize } from "../hooks";

export interface Column<T> {
  title: string;
  cell: (row: T) => ReactNode;
  /** Makes the column sortable. */
  sort?: (row: T) => number | string;
  isNumber?: boolean;
  width?: string;
  /** In a stacked table, the cell has a line of its own. */
  isWide?: boolean;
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
  const next = { ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling }[event.key];
  const target = next?.querySelector<HTMLElement>("a, button");
  if (!target) return;
  event.preventDefault();
  target.focus();
}

/** A sortable table that renders only the rows in view, so the number of rows hardly matters. If its columns do not fit, it stacks them. */
export function Table<T>({ label, columns, rows, rowKey, empty, isTall, descendingBy, minWidth = TABLE_WIDTH_MIN }: Props<T>) {
  const [ref, { width, height }] = useSize<HTMLDivElement>();
  const [topRow, setTopRow] = useState(0);
  const [order, setOrder] = useState(descendingBy ? { title: descendingBy, sign: -1 } : undefined);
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
  const span = Math.ceil(height / rowHeight) + 2 * EXTRA_ROWS;
  const first = Math.max(0, Math.min(topRow - EXTRA_ROWS, sorted.length - span));
  const visible = sorted.slice(first, first + span);

  const sortBy = ({ title, isNumber }: Column<T>) => setOrder({ title, sign: order?.title === title ? -order.sign : isNumber ? -1 : 1 });
  const spacer = (n: number) => n > 0 && <tr aria-hidden="true" style={{ height: n * rowHeight }} />;

  return (
    <div ref={ref} className={isTall ? "table tall" : "table"} onScroll={(e) => setTopRow(Math.floor(e.currentTarget.scrollTop / rowHeight))}>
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
          <tbody onKeyDown={moveFocus}>
            {spacer(first)}
            {visible.map((row, i) => (
              <tr key={rowKey(row)} aria-rowindex={first + i + 2} style={{ height: rowHeight }}>
                {columns.map((column, k) => {
                  const cell = column.cell(row);
                  // A name in the first cell explains itself, but a number does not.
                  const label = k > 0 || typeof cell === "number" ? column.title : undefined;
                  return (
                    <td key={column.title} data-label={label} data-paired={stacked.paired.includes(column) || undefined} className={column.isNumber ? "number" : undefined}>
                      {cell}
                    </td>
                  );
                })}
              </tr>
            ))}
            {spacer(sorted.length - first - visible.length)}
          </tbody>
        </table>
      )}
    </div>
  );
}
