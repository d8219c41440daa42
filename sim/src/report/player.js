// Replays a run. The data is a `Playback` (trace/playback/mod.rs), and the markup is in player.rs.
//
// All state is in `cursor`. Every input changes it and calls `render`, which redraws the grid, the
// ring, the timeline and the charts' cursors. Text from the data only ever becomes a text node.
"use strict";

/** Time for which an arrow stays, since a rebuttal often follows within milliseconds. */
const LINGER_MS = 1000;
/** Time within which the same event at further observers is counted in its first line. */
const FOLD_MS = 1000;
/** Number of lines that the timeline shows on each side of the cursor. */
const LINES_AROUND = 80;
/** Maximum number of arrows of each kind on the ring. */
const ARROWS_MAX = 200;
/** Maximum number of members that the ring labels all the time. */
const RING_LABELS_MAX = 40;
/** Smallest and largest side of a cell, in pixels. */
const CELL_MIN = 13;
const CELL_MAX = 40;
/** Maximum number of classes of members that the grid keeps apart. */
const CLASSES_MAX = 8;

// A cell that stands for several pairs or members shows the last of these that occurs in it.
const STATES = ["blank", "live", "unknown", "left", "draining", "accused", "unreachable", "down"];
const STATUSES = ["running", "unstarted", "departed", "joining", "attacker", "paused", "stopped"];
/** The kinds of events after which an accusation is no longer open. */
const ENDS_ACCUSATION = ["accused", "rebutted", "cleared", "down", "up", "restarted", "left", "expired", "revoked"];

const byId = (id) => document.getElementById(id);
const data = JSON.parse(byId("data").textContent);
const members = [...data.names.keys()];
const views = data.views.map(readView);
const observers = [...new Set(views.map((view) => view.observer))];
const arrows = views.flatMap(findArrows);
const allLines = collectLines();

const cursor = {
  time: 0,
  /** The observer and the member to which the timeline is narrowed. Each may be null. */
  observer: null,
  member: null,
  /** The observers and members to which the grid is zoomed, or null. */
  zoom: null,
  /** The animation frame that is pending while the replay plays, or null. */
  frame: null,
};

// Data

function readView(view) {
  const { observer } = view;
  const entries = view.entries.map(([time, member, state, accuser, texts]) => {
    const [kind, text, ...details] = texts.map((index) => data.texts[index]);
    return { time, observer, member, state, accuser, kind, text, details };
  });
  return { ...view, until_ms: view.until_ms ?? Infinity, entries };
}

/** Returns the periods in which a view had an accusation or a rebuttal. */
function findArrows(view) {
  const found = [];
  const add = (kind, from, to, start, end) => {
    found.push({ kind, from, to, start, end: Math.max(end, start + LINGER_MS) });
  };

  const open = new Map();
  for (const entry of view.entries) {
    const { time, member, accuser, kind } = entry;
    const accusation = open.get(member);
    if (accusation && ENDS_ACCUSATION.includes(kind)) {
      open.delete(member);
      add("accusation", accusation.accuser, member, accusation.time, time);
      if (kind === "rebutted") add("rebuttal", member, accusation.accuser, time, time);
    }

    if (accuser === null) continue;
    if (kind === "accused") open.set(member, entry);
    if (kind === "accused-myself") {
      add("accusation", accuser, member, time, time);
      add("rebuttal", member, accuser, time, time);
    }
  }

  for (const { accuser, member, time } of open.values()) {
    add("accusation", accuser, member, time, view.until_ms);
  }
  return found;
}

/** Returns the faults, the failed calls and the events of all views, in order of time. */
function collectLines() {
  const faults = data.bands.flatMap(({ label, from_s, until_s, groups }) => {
    const line = (at, text) => ({ time: Math.round(at * 1000), text, affected: groups.flat() });
    const start = line(from_s, `▼ ${label}`);
    const hasEnd = until_s > from_s && until_s * 1000 < data.until_ms;
    return hasEnd ? [start, line(until_s, `▲ end: ${label}`)] : [start];
  });

  const failures = data.failures.map(({ operation, from, to, from_ms, until_ms, errors }) => {
    const counts = Object.entries(errors).map(([error, count]) => `${count} ${error}`);
    return {
      time: from_ms,
      observer: from,
      member: to ?? from,
      kind: operation,
      text: `✗ ${operation}s ${to === null ? "to no particular member" : `to ${data.names[to]}`} begin to fail`,
      details: [`until ${seconds(until_ms)}: ${counts.join(", ")}`],
    };
  });

  return [...faults, ...failures, ...views.flatMap((view) => view.entries)].sort((a, b) => a.time - b.time);
}

/** Returns the view of each observer that runs at `time`: for each member, an index into STATES. */
function viewsAt(time) {
  const rows = new Map();
  for (const view of views.filter((view) => view.from_ms <= time && time < view.until_ms)) {
    const row = new Uint8Array(members.length).fill(STATES.indexOf("unknown"));
    row.fill(STATES.indexOf("live"), 0, view.live_at_start);
    row[view.observer] = STATES.indexOf("live");

    for (const entry of view.entries) {
      if (entry.time > time) break;
      row[entry.member] = STATES.indexOf(entry.state);
    }
    rows.set(view.observer, row);
  }
  return rows;
}

function statusAt(member, time) {
  const { strategy, changes } = data.truth[member];
  const status = changes.findLast(([from]) => from <= time)?.[1] ?? "unstarted";
  return status === "running" && strategy !== null ? "attacker" : status;
}

// Text and elements

function seconds(time) {
  return `${(time / 1000).toFixed(3)} s`;
}

function shortName(member) {
  const name = data.truth ? String(member) : data.names[member];
  return name.length > 12 ? `${name.slice(0, 4)}…${name.slice(-7)}` : name;
}

function listNames(block) {
  const names = block.slice(0, 10).map((member) => data.names[member]);
  return names.join(", ") + (block.length > names.length ? ` and ${block.length - names.length} more` : "");
}

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

function html(tag, attributes, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

function svg(tag, attributes, ...children) {
  return fill(document.createElementNS(byId("grid").namespaceURI, tag), attributes, children);
}

/** Returns a symbol of player.rs, centred on a point. */
function symbol(name, x, y, side) {
  return svg("use", { href: `#${name}`, x: x - side / 2, y: y - side / 2, width: side, height: side });
}

// The grid

/** Sorts members into at most `max` blocks, each of which gets a row or a column. */
function toBlocks(list, max) {
  const fits = list.length <= max;

  // The sides of a split stay together, even if they were chosen at random. If members have to share
  // a block, so do the victims of any other fault.
  const bands = data.bands.filter(({ kind }) => !fits || kind === "partition" || kind === "cut");
  const sets = [...Object.values(data.groups), ...bands.flatMap((band) => band.groups)];
  let classes = [list];
  for (const set of sets.filter((set) => !fits || set.length > 1).map((set) => new Set(set))) {
    const halves = classes.flatMap((all) => [all.filter((it) => set.has(it)), all.filter((it) => !set.has(it))]);
    const refined = halves.filter((half) => half.length > 0);
    if (refined.length <= CLASSES_MAX) classes = refined;
  }
  classes.sort((a, b) => a[0] - b[0]);

  const size = fits ? 1 : Math.ceil(list.length / (max - classes.length + 1));
  const chunk = (all) => (_, index) => all.slice(index * size, (index + 1) * size);
  return classes.flatMap((all) => Array.from({ length: Math.ceil(all.length / size) }, chunk(all)));
}

/** A square of the grid, which is redrawn only when its content changes. */
class Tile {
  constructor(x, y, side, attributes) {
    this.side = side;
    this.content = svg("g", {});

    // The frame takes the clicks, because the content may be replaced while the button is down.
    this.title = svg("title", {});
    const frame = svg("rect", { class: "frame", x: -side / 2, y: -side / 2, width: side, height: side }, this.title);
    this.element = svg("g", { transform: `translate(${x} ${y})`, ...attributes }, this.content, frame);
  }

  /** Shows the gravest of the symbols that occur. `counts` has the number of each of `names`. */
  show(names, counts, subject, isFailing) {
    const key = `${counts} ${isFailing}`;
    if (key === this.key) return;
    this.key = key;

    const present = names.filter((_, index) => counts[index] > 0);
    const parts = [symbol(present[0], 0, 0, this.side)];
    if (present.length > 1) parts.push(symbol(present.at(-1), 0, 0, this.side * 0.65));
    if (isFailing) parts.push(symbol("failing", 0, 0, this.side));
    this.content.replaceChildren(...parts);
    this.element.dataset.state = present.at(-1);

    const share = (name) => (present.length > 1 ? `${counts[names.indexOf(name)]} × ` : "");
    const meanings = present.map((name) => share(name) + byId(name).dataset.meaning);
    this.title.textContent = `${subject}: ${meanings.join("; ")}`;
  }
}

const grid = {
  /** The tiles of the pairs, each with its observers and members. */
  cells: [],
  /** The tiles of the ground truth, each with its members. */
  margins: [],

  /** Creates the labels and tiles for the current zoom and width. */
  layOut() {
    const shown = cursor.zoom ?? { observers, members };
    const width = byId("grid").parentElement.clientWidth;
    const max = Math.max(CLASSES_MAX + 2, Math.floor((width - (data.truth ? 70 : 120)) / CELL_MIN));
    const rows = toBlocks(shown.observers, max);
    const columns = toBlocks(shown.members, max);

    const label = (block) => shortName(block[0]) + (block.length > 1 ? `+${block.length - 1}` : "");
    const room = (blocks) => 6 + 7 * Math.max(...blocks.map((block) => label(block).length), 1);
    const labelsEnd = Math.max(room(rows), 42);
    const margin = data.truth ? 20 : 0;
    const side = Math.min(CELL_MAX, Math.floor((width - labelsEnd - margin) / Math.max(columns.length, rows.length)));
    const isUpright = room(columns) <= side + 2;
    const labelsBottom = isUpright ? 16 : room(columns);
    const x = (column) => labelsEnd + margin + (column + 0.5) * side;
    const y = (row) => labelsBottom + margin + (row + 0.5) * side;

    const rowLabel = (text, y) => svg("text", { x: labelsEnd - 3, y, "text-anchor": "end" }, text);
    const labels = rows.map((block, row) => rowLabel(label(block), y(row)));
    for (const [column, block] of columns.entries()) {
      const upright = { x: x(column), y: 7, "text-anchor": "middle" };
      const rotated = { transform: `translate(${x(column)} ${labelsBottom - 3}) rotate(-90)` };
      labels.push(svg("text", isUpright ? upright : rotated, label(block)));
    }

    this.margins = [];
    if (data.truth) {
      const add = (block, x, y) => this.margins.push({ block, tile: new Tile(x, y, Math.min(side, 17), {}) });
      columns.forEach((block, column) => add(block, x(column), labelsBottom + 9));
      rows.forEach((block, row) => add(block, labelsEnd + 9, y(row)));
      labels.push(rowLabel("really", labelsBottom + 9));
    }

    this.cells = rows.flatMap((observers, row) =>
      columns.map((members, column) => {
        const tile = new Tile(x(column), y(row), side, { class: "cell", "data-pair": `${observers[0]} ${members[0]}` });
        tile.element.addEventListener("click", () => this.open(observers, members));
        return { observers, members, tile, subject: `${listNames(members)}, as seen by ${listNames(observers)}` };
      }),
    );

    const tiles = [...this.margins, ...this.cells].map(({ tile }) => tile.element);
    byId("grid").replaceChildren(...labels, ...tiles);
    byId("grid").setAttribute("viewBox", `0 0 ${width} ${y(rows.length) - side / 2 + 2}`);
    byId("grouping").hidden = [...rows, ...columns].every((block) => block.length === 1);
    byId("unzoom").hidden = cursor.zoom === null;
  },

  /** Selects the pair of a cell, or zooms into a cell that has several. */
  open(observers, members) {
    if (observers.length > 1 || members.length > 1) {
      zoom({ observers, members });
    } else if (cursor.observer === observers[0] && cursor.member === members[0]) {
      select(null, null);
    } else {
      select(observers[0], members[0]);
    }
  },

  render(rows) {
    const failing = new Map();
    for (const { from, to, from_ms, until_ms } of data.failures) {
      if (cursor.time < from_ms || cursor.time > until_ms) continue;
      failing.set(from, (failing.get(from) ?? new Set()).add(to ?? from));
    }

    for (const { observers, members, tile, subject } of this.cells) {
      const counts = STATES.map(() => 0);
      for (const row of observers.map((observer) => rows.get(observer))) {
        for (const member of members) counts[row ? row[member] : 0] += 1;
      }

      const fails = (observer) => failing.has(observer) && members.some((it) => failing.get(observer).has(it));
      tile.show(STATES, counts, subject, observers.some(fails));
      tile.element.classList.toggle("selected", observers.includes(cursor.observer) && members.includes(cursor.member));
    }

    for (const { block, tile } of this.margins) {
      const counts = STATUSES.map(() => 0);
      for (const member of block) counts[STATUSES.indexOf(statusAt(member, cursor.time))] += 1;
      tile.show(STATUSES, counts, listNames(block), false);
    }
  },
};

// The ring

const ring = {
  /** Names need more room around the ring than numbers. */
  radius: data.truth ? 112 : 62,

  angle(member) {
    return 2 * Math.PI * (member / members.length - 0.25);
  },

  point(member, radius) {
    return [Math.cos(this.angle(member)) * radius, Math.sin(this.angle(member)) * radius];
  },

  arrow({ kind, from, to }) {
    const [x1, y1] = this.point(from, this.radius - 9);
    const [x2, y2] = this.point(to, this.radius - 9);

    // The curve bends towards the centre, and to one side so that opposite arrows do not overlap.
    const control = [(x1 + x2) * 0.3 + (y2 - y1) * 0.12, (y1 + y2) * 0.3 - (x2 - x1) * 0.12];
    const title = svg("title", {}, `${data.names[from]} ${kind === "accusation" ? "accuses" : "rebuts"} ${data.names[to]}`);
    return svg("path", { class: kind, d: `M${x1} ${y1}Q${control} ${x2} ${y2}` }, title);
  },

  label(member) {
    const [x, y] = this.point(member, this.radius + (data.truth ? 21 : 12));
    if (data.truth) return svg("text", { x, y, "text-anchor": "middle" }, shortName(member));

    const degrees = members.length > 8 ? (this.angle(member) * 180) / Math.PI + (x < 0 ? 180 : 0) : 0;
    const transform = `translate(${x} ${y}) rotate(${degrees})`;
    return svg("text", { transform, "text-anchor": x < 0 ? "end" : "start" }, shortName(member));
  },

  /** Returns the members to label. On a crowded ring, these are the first of `wanted` that do not overlap. */
  labelled(wanted) {
    if (members.length <= RING_LABELS_MAX) return members;

    const distance = (a, b) => Math.min(Math.abs(a - b), members.length - Math.abs(a - b));
    const chosen = [];
    for (const member of wanted) {
      if (chosen.every((other) => distance(member, other) > members.length / 28)) chosen.push(member);
    }
    return chosen;
  },

  render() {
    const current = arrows.filter(({ start, end }) => start <= cursor.time && cursor.time < end);
    const drawn = ["accusation", "rebuttal"].flatMap((kind) => {
      const byPair = new Map(current.filter((it) => it.kind === kind).map((it) => [`${it.from} ${it.to}`, it]));
      const excess = byPair.size > ARROWS_MAX ? ` (${ARROWS_MAX} drawn)` : "";
      byId(`${kind}-count`).textContent = `${byPair.size} ${kind}${byPair.size === 1 ? "" : "s"}${excess}`;
      return [...byPair.values()].slice(0, ARROWS_MAX);
    });

    const ends = [...new Set([...drawn.map(({ to }) => to), ...drawn.map(({ from }) => from)])];
    const isCrowded = members.length > RING_LABELS_MAX;
    const marks = (isCrowded ? ends.toReversed() : members).map((member) => {
      const [x, y] = this.point(member, this.radius);
      if (!data.truth) return svg("circle", { class: "corner", cx: x, cy: y, r: 4 });
      return symbol(statusAt(member, cursor.time), x, y, isCrowded ? 11 : 16);
    });

    byId("ring").replaceChildren(
      svg("circle", { class: "orbit", r: this.radius }),
      ...drawn.map((arrow) => this.arrow(arrow)),
      ...marks,
      ...this.labelled(ends).map((member) => this.label(member)),
    );
  },
};

// The timeline

const timeline = {
  /** The lines that match the selection, each with the further observers that it stands for. */
  lines: [],
  /** The index of the line at the cursor when the list was last drawn. */
  drawnAt: null,

  matches(line) {
    const { observer, member } = cursor;
    if (line.affected) {
      const isAffected = line.affected.includes(observer) || line.affected.includes(member);
      return member === null || line.affected.length === 0 || isAffected;
    }

    const isAbout = member === null || line.member === member || (line.kind === "accused-myself" && line.accuser === member);
    return isAbout && (observer === null || line.observer === observer);
  },

  /** Selects the lines, and folds them as the terminal does. */
  filter() {
    this.lines = [];
    this.drawnAt = null;

    const latest = new Map();
    for (const line of allLines.filter((line) => this.matches(line))) {
      const key = `${line.kind} ${line.member}`;
      const first = latest.get(key);
      if (first && !line.affected && line.time - first.time <= FOLD_MS && !first.seenBy.has(line.observer)) {
        first.seenBy.add(line.observer);
      } else {
        this.lines.push({ ...line, seenBy: new Set([line.observer]) });
        latest.set(key, this.lines.at(-1));
      }
    }
  },

  item(line, position) {
    const others = line.seenBy.size > 1 ? ` +${line.seenBy.size - 1}` : "";
    const observer = line.affected ? "" : ` · ${data.names[line.observer]}${others}`;
    const hasDetails = position === "current" || cursor.member !== null;
    const details = (hasDetails && line.details) || [];

    const item = html(
      "li",
      { class: position },
      html("span", { class: "when" }, seconds(line.time), observer),
      html(line.affected ? "strong" : "span", {}, line.text),
      ...details.map((detail) => html("span", { class: "detail" }, detail)),
    );
    item.addEventListener("click", () => seek(line.time));
    return item;
  },

  describeSelection(rows) {
    const { observer, member, time } = cursor;
    if (observer === null || member === null) return "Click a cell of the grid to follow that pair.";

    const state = STATES[rows.get(observer)?.[member] ?? 0];
    const seen = state === "blank" ? `has no view of ${data.names[member]}` : `sees ${data.names[member]} as ${state}`;
    const truth = data.truth ? ` Really: ${byId(statusAt(member, time)).dataset.meaning}.` : "";
    return `At ${seconds(time)}, ${data.names[observer]} ${seen}.${truth}`;
  },

  render(rows) {
    byId("selection").textContent = this.describeSelection(rows);

    const current = this.lines.findLastIndex((line) => line.time <= cursor.time);
    if (current === this.drawnAt) return;
    this.drawnAt = current;

    const first = Math.max(0, current - LINES_AROUND);
    const shown = this.lines.slice(first, current + 1 + LINES_AROUND);
    const position = (index) => ["past", "current", "future"][Math.sign(index - current) + 1];
    const items = shown.map((line, offset) => this.item(line, position(first + offset)));

    const list = byId("timeline");
    const note = (text) => html("li", { class: "future" }, text);
    const later = this.lines.length - first - shown.length;
    list.replaceChildren(...items);
    if (first > 0) list.prepend(note(`Move the cursor to see ${first} earlier events.`));
    if (later > 0) list.append(note(`Move the cursor to see ${later} later events.`));
    if (items.length === 0) list.append(note("No events."));
    list.scrollTop = (items[current - first]?.offsetTop ?? 0) - list.clientHeight / 3;
  },
};

// The cursor

const charts = [...document.querySelectorAll("svg[data-start]")];

function render() {
  const rows = viewsAt(cursor.time);
  grid.render(rows);
  ring.render();
  timeline.render(rows);

  for (const chart of charts) {
    const offset = ((chart.dataset.end - chart.dataset.start) * cursor.time) / (data.until_ms || 1);
    chart.querySelector(".cursor").setAttribute("transform", `translate(${offset} 0)`);
  }

  byId("time").value = cursor.time;
  byId("time").setAttribute("aria-valuetext", seconds(cursor.time));
  byId("clock").textContent = seconds(cursor.time);

  const fields = Object.entries({ t: cursor.time / 1000, observer: cursor.observer, member: cursor.member });
  byId("link").hash = new URLSearchParams(fields.filter(([, value]) => value !== null));
}

function moveTo(time) {
  cursor.time = Math.min(Math.max(Math.round(time), 0), data.until_ms);
  render();
}

function pause() {
  cancelAnimationFrame(cursor.frame);
  cursor.frame = null;
  byId("play").textContent = "Play";
}

function seek(time) {
  pause();
  moveTo(time);
}

function togglePlay() {
  if (cursor.frame !== null) return pause();
  if (cursor.time === data.until_ms) moveTo(0);

  let last = null;
  const advance = (now) => {
    cursor.frame = requestAnimationFrame(advance);
    moveTo(cursor.time + (now - (last ?? now)) * byId("speed").value);
    last = now;
    if (cursor.time === data.until_ms) pause();
  };
  cursor.frame = requestAnimationFrame(advance);
  byId("play").textContent = "Pause";
}

function stepForward() {
  seek(timeline.lines.find((line) => line.time > cursor.time)?.time ?? data.until_ms);
}

function stepBack() {
  seek(timeline.lines.findLast((line) => line.time < cursor.time)?.time ?? 0);
}

function select(observer, member) {
  Object.assign(cursor, { observer, member });
  byId("observer").value = observer ?? "";
  byId("member").value = member ?? "";
  byId("everything").hidden = observer === null && member === null;

  timeline.filter();
  render();
}

function zoom(cell) {
  cursor.zoom = cell;
  grid.layOut();
  render();
}

/** Returns the member in `list` whose index is written in `text`, or null. */
function parseMember(list, text) {
  return list.find((member) => String(member) === text) ?? null;
}

/** Moves to the moment and the pair that the page's address names. */
function followLink() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const time = parseFloat(fields.get("t"));
  select(parseMember(observers, fields.get("observer")), parseMember(members, fields.get("member")));
  seek(1000 * (Number.isNaN(time) ? data.opening_s : time));

  if (fields.has("t")) byId("replay").scrollIntoView();
}

// Input

function onKey(event) {
  const action = {
    " ": togglePlay,
    ArrowRight: event.shiftKey ? () => seek(cursor.time + 1000) : stepForward,
    ArrowLeft: event.shiftKey ? () => seek(cursor.time - 1000) : stepBack,
    Escape: () => select(null, null),
  }[event.key];

  const isForControl = event.target.closest(event.key === " " ? "select, button, summary" : "select");
  if (!action || isForControl || event.altKey || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  action();
}

function onChartPointer(event) {
  const chart = event.currentTarget;
  if (event.type === "pointerdown" && event.button === 0) chart.setPointerCapture(event.pointerId);
  if (!chart.hasPointerCapture(event.pointerId)) return;

  const { x } = new DOMPoint(event.clientX, event.clientY).matrixTransform(chart.getScreenCTM().inverse());
  seek((data.until_ms * (x - chart.dataset.start)) / (chart.dataset.end - chart.dataset.start));
}

function start() {
  for (const element of document.querySelectorAll(".scripted")) element.removeAttribute("hidden");

  const onFilter = () => select(parseMember(observers, byId("observer").value), parseMember(members, byId("member").value));
  for (const [id, list] of Object.entries({ observer: observers, member: members })) {
    byId(id).append(...list.map((member) => html("option", { value: member }, data.names[member])));
    byId(id).addEventListener("change", onFilter);
  }

  byId("play").addEventListener("click", togglePlay);
  byId("next").addEventListener("click", stepForward);
  byId("previous").addEventListener("click", stepBack);
  byId("unzoom").addEventListener("click", () => zoom(null));
  byId("everything").addEventListener("click", () => select(null, null));
  byId("time").addEventListener("input", (event) => seek(event.target.valueAsNumber));
  for (const chart of charts) {
    chart.addEventListener("pointerdown", onChartPointer);
    chart.addEventListener("pointermove", onChartPointer);
  }

  // A link to the address that the page already has causes no `hashchange`.
  for (const link of document.querySelectorAll("a[href^='#t=']")) {
    link.addEventListener("click", () => link.hash === location.hash && followLink());
  }
  addEventListener("hashchange", followLink);
  addEventListener("keydown", onKey);
  addEventListener("resize", () => zoom(cursor.zoom));

  grid.layOut();
  followLink();
}

start();
