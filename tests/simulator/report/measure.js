// Reports layout properties of a page as lines of text.
const lines = [];
const report = (kind, what) => lines.push(kind + "\t" + what);
const excerpt = (element) => (element.textContent || "").trim().slice(0, 60);
const isScrolledAway = (element) => {
  const [box, list] = [element, element.closest("#timeline") ?? element].map((it) => it.getBoundingClientRect());
  return box.top < list.top || box.bottom > list.bottom;
};
const texts = [...document.querySelectorAll("main *")].filter(
  (element) => !element.closest("title, style, details") && element.checkVisibility() && !isScrolledAway(element) && [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim()),
);
report("dark", matchMedia("(prefers-color-scheme: dark)").matches);
report("width", document.documentElement.scrollWidth + " of " + innerWidth);
report("texts", texts.length);

// Text must not overflow the window or its enclosing SVG.
for (const element of texts) {
  const box = element.getBoundingClientRect();
  const frame = element.ownerSVGElement ? element.ownerSVGElement.getBoundingClientRect() : { left: 0, right: innerWidth, top: 0, bottom: 1e9 };
  if (box.left < frame.left - 1 || box.right > frame.right + 1 || box.top < frame.top - 1 || box.bottom > frame.bottom + 1) report("outside", excerpt(element));
}

// Text elements within an SVG must not overlap.
for (const svg of document.querySelectorAll("main svg")) {
  const placed = [...svg.querySelectorAll("text")].map((text) => [text, text.getBoundingClientRect()]);
  for (const [i, [text, a]] of placed.entries())
    for (const [other, b] of placed.slice(i + 1)) {
      const wide = Math.min(a.right, b.right) - Math.max(a.left, b.left);
      const high = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
      if (wide > 2 && high > 3) report("overlap", excerpt(text) + " / " + excerpt(other));
    }
}

// Text must have a contrast ratio of at least 4.5:1 with its background (WCAG AA).
const channels = (colour) => (colour.match(/[\d.]+/g) || []).map(Number);
const light = (colour) => {
  const [r, g, b] = channels(colour).map((value) => ((value /= 255) <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4));
  return 0.2126 * r + 0.7152 * g + 0.0722 * b;
};
const opaque = (colour) => colour.startsWith("rgb") && (channels(colour)[3] ?? 1) === 1;
const behind = (element) => {
  const box = element.getBoundingClientRect();
  const stack = document.elementsFromPoint(box.left + box.width / 2, box.top + box.height / 2);
  for (const under of stack.slice(stack.indexOf(element) + 1)) {
    const style = getComputedStyle(under);
    const fill = under.ownerSVGElement && under.tagName !== "text" ? style.fill : style.backgroundColor;
    if (opaque(fill) && style.opacity === "1") return fill;
  }
  return getComputedStyle(document.body).backgroundColor;
};
let least = 99;
for (const element of texts) {
  const style = getComputedStyle(element);
  const [a, b] = [light(element.ownerSVGElement ? style.fill : style.color), light(behind(element))];
  const contrast = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
  least = Math.min(least, contrast);
  if (contrast < 4.5) report("faint", contrast.toFixed(2) + " " + excerpt(element));
}
report("contrast", least.toFixed(2));

// Every SVG must have an accessible name.
for (const svg of document.querySelectorAll("main svg"))
  if (!svg.getAttribute("aria-label") && svg.getAttribute("aria-hidden") !== "true") report("nameless", svg.outerHTML.slice(0, 60));

const out = document.createElement("pre");
out.id = "measured";
out.textContent = "\n" + lines.join("\n") + "\n";
document.body.append(out);
