// Lists accessibility problems of the page: text contrast below 4.5 (WCAG 1.4.3), a page wider than
// its window (1.4.10), links or fields without a name (4.1.2), and duplicate IDs.
(() => {
  const wrong = [];
  const colours = (text) => [...text.matchAll(/rgb\((\d+), (\d+), (\d+)\)/g)].map((m) => m.slice(1).map(Number));
  const light = (rgb) => rgb.map((c) => c / 255).map((c) => (c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4))
    .reduce((sum, c, i) => sum + c * [0.2126, 0.7152, 0.0722][i], 0.05);
  const behind = (e) => {
    const style = getComputedStyle(e), own = colours(style.backgroundColor);
    return [...colours(style.backgroundImage).slice(-1), ...(own.length || !e.parentElement ? own : behind(e.parentElement))];
  };
  for (const e of document.querySelectorAll("#map *")) {
    if (!e.checkVisibility() || e.closest("[inert]")) continue;
    if (e.matches("a, button, input") && !(e.textContent.trim() || e.title || e.ariaLabel)) wrong.push("no name: " + e.outerHTML);
    if (e.id && document.getElementById(e.id) !== e) wrong.push("twice: " + e.id);
    if (![...e.childNodes].some((n) => n.nodeType === Node.TEXT_NODE && n.data.trim())) continue;
    const ink = light(colours(getComputedStyle(e).color)[0]);
    for (const ground of behind(e).map(light)) {
      const contrast = Math.max(ink / ground, ground / ink);
      if (contrast < 4.5) wrong.push(`contrast ${contrast.toFixed(1)}: ${e.textContent}`);
    }
  }
  if (document.documentElement.scrollWidth > innerWidth) wrong.push(`${document.documentElement.scrollWidth} px wide`);
  return wrong.slice(0, 5);
})()
