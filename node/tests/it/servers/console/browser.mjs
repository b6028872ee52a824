// @ts-check
// Starts the browser, and provides keyboard navigation and layout checks for the scenarios.

import { chromium } from "playwright-core";

/** @type {{ browser: string, url: string, agents: string[], shots: string | null }} */
const given = JSON.parse(process.argv[2] ?? "");
const WIDTHS = [1280, 390];

const DISABLED_FEATURES = [
  // Even a headless Chromium renders these parts of its toolbar as web pages, for a quarter of its CPU time.
  "InitialWebUI", "WebUIOmniboxAimPopup", "WebUIOmniboxPopup", "WebUIReloadButton",
  // Playwright's own list, which this one replaces.
  "AimEnabled", "AvoidCorsURLLoaderRestartOnRedirect", "AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose", "HttpsFirstBalancedModeAutoEnable", "HttpsUpgrades", "LensOverlay", "MediaRouter",
  "NetworkTimeServiceQuerying", "OptimizationHints", "PaintHolding", "PreconnectToSearch",
  "SuppressFullscreenFromUnfocusedView", "ThirdPartyStoragePartitioning",
];

export const browser = await chromium.launch({
  executablePath: given.browser,
  args: ["--no-sandbox", `--disable-features=${DISABLED_FEATURES.join()}`],
});
export const page = await browser.newPage({ timezoneId: "Europe/Berlin", viewport: { width: 1280, height: 900 } });

/** @param {boolean} holds @param {string} what @returns {asserts holds} */
export function check(holds, what) {
  if (!holds) throw new Error(what);
}

/** Everything that a browser says is wrong, and every request that leaves the page's own address. */
export const wrong = /** @type {string[]} */ ([]);
export const origins = [new URL(given.url).origin, ...given.agents];
/** @param {import("playwright-core").Page} watched */
export function watch(watched) {
  watched.on("console", (message) => {
    if (["error", "warning"].includes(message.type())) wrong.push(`log: ${message.text()}`);
  });
  watched.on("pageerror", (error) => wrong.push(`error: ${error.message}`));
  watched.on("dialog", (dialog) => wrong.push(`dialog: ${dialog.message()}`));
  watched.on("request", (asked) => {
    const url = asked.url();
    const isOwn = /^(about|data|file):/.test(url) || origins.includes(new URL(url).origin);
    if (!isOwn) wrong.push(`request to ${url}`);
  });
}
watch(page);

/** Waits until the first sentence says something. @param {RegExp} text */
export const says = (text) => page.locator("#verdict", { hasText: text }).waitFor({ timeout: 60_000 });

/** What the keyboard is at. */
const focused = () => page.evaluate(() => {
  const at = document.activeElement;
  if (at instanceof HTMLInputElement || at instanceof HTMLSelectElement) return at.name;
  return at instanceof HTMLElement ? at.innerText : "";
});

/** Goes on with the keyboard until it is at something that begins so. @param {string} text */
export async function tabTo(text) {
  const passed = [];
  for (let press = 0; press < 60; press += 1) {
    const at = await focused();
    if (at.startsWith(text)) return;
    passed.push(at);
    await page.keyboard.press("Tab");
  }
  throw new Error(`the keyboard does not come to ${text}: ${passed.join(" | ")}`);
}

/** Activates a link or button, and waits for the next page. @param {string} text @param {string} heading */
export async function follow(text, heading) {
  await tabTo(text);
  await Promise.all([page.waitForEvent("load"), page.keyboard.press("Enter")]);
  check((await page.locator("h1").innerText()).includes(heading), `no ${heading} in ${await page.innerText("body")}`);
  if (await page.locator("[autofocus]").count()) await page.locator("[autofocus]:focus").waitFor();
}

/** Opens the form behind a button, and sees that one key leads away from it. @param {string} button */
export async function open(button) {
  await tabTo(button);
  await page.keyboard.press("Enter");
  // A browser gives the focus with a frame that it draws, which may be after the element is there.
  await page.locator("#cancel:focus").waitFor();
}

/** Sends the form that is open. @param {string} reason */
export async function send(reason) {
  await tabTo("reason");
  await page.keyboard.type(reason);
  await page.keyboard.press("Enter");
  await page.locator("#verdict").waitFor();
}

/**
 * Looks at the page in every width and both colour schemes: nothing is wider than the page, no word is broken, and
 * every text stands out from what is behind it as WCAG AA wants it.
 * @param {string} name
 */
export async function look(name) {
  for (const width of WIDTHS) {
    await page.setViewportSize({ width, height: 900 });
    for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
      await page.emulateMedia({ colorScheme });
      const found = await page.evaluate(unreadable);
      check(found.length === 0, `${name}, ${width}, ${colorScheme}: ${found.join("; ")}`);
      if (given.shots) {
        const path = `${given.shots}/${name}-${width}-${colorScheme}.png`;
        await page.screenshot({ path, fullPage: true });
      }
    }
  }
  await page.setViewportSize({ width: 1280, height: 900 });
}

/** Writes the top of the page, for the manual. @param {string} path @param {number} height */
export async function screenshot(path, height) {
  await page.emulateMedia({ colorScheme: "light" });
  // The channel's banner follows the scroll position.
  await page.evaluate(() => scrollTo(0, 0));
  await page.screenshot({ path, fullPage: true, clip: { x: 0, y: 0, width: 1280, height } });
}

/** Runs in the page. */
function unreadable() {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  if (!canvas) return ["no canvas to read colours with"];
  // A page has few colours, and reading a pixel is slow.
  const known = /** @type {Map<string, number[]>} */ (new Map());
  /** @param {string} colour */
  const read = (colour) => {
    const cached = known.get(colour);
    if (cached) return cached;
    canvas.clearRect(0, 0, 1, 1);
    canvas.fillStyle = colour;
    canvas.fillRect(0, 0, 1, 1);
    const pixel = [...canvas.getImageData(0, 0, 1, 1).data];
    known.set(colour, pixel);
    return pixel;
  };
  /** @param {number[]} colour */
  const luminance = (colour) => {
    const [red = 0, green = 0, blue = 0] = colour.slice(0, 3).map((part) => {
      const share = part / 255;
      return share <= 0.04045 ? share / 12.92 : ((share + 0.055) / 1.055) ** 2.4;
    });
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  };
  const found = [];
  if (document.documentElement.scrollWidth > innerWidth) found.push("wider than the window");
  for (const box of document.querySelectorAll(".editor :is(table, .scroll)")) {
    if (innerWidth < 500 && box.scrollWidth > box.clientWidth + 1) found.push(`clipped: ${box.textContent?.slice(0, 40)}`);
  }
  // The page updates every live range when it changes, so there is only one.
  const range = new Range();
  const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const at = texts.currentNode.parentElement;
    const text = texts.currentNode.textContent?.trim();
    if (!at || !text || at.closest(".unseen, .skip, noscript") || !at.checkVisibility()) continue;
    // A word that is too long for a phone, such as a digest, has to break.
    for (const word of texts.currentNode.textContent?.matchAll(/(?<!\w)\w{2,24}(?!\w)/g) ?? []) {
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      if (range.getClientRects().length > 1) found.push(`broken word: ${word[0]}`);
    }
    let behind = /** @type {Element | null} */ (at);
    while (behind && read(getComputedStyle(behind).backgroundColor)[3] !== 255) behind = behind.parentElement;
    const style = getComputedStyle(at);
    const [one, other] = [style.color, behind ? getComputedStyle(behind).backgroundColor : "white"]
      .map((colour) => luminance(read(colour)) + 0.05);
    const ratio = Math.max(one ?? 0, other ?? 0) / Math.min(one ?? 1, other ?? 1);
    const isLarge = parseFloat(style.fontSize) >= 24 || parseFloat(style.fontSize) >= 18.66 && Number(style.fontWeight) >= 700;
    if (ratio < (isLarge ? 3 : 4.5)) found.push(`${ratio.toFixed(2)} to 1: ${text.slice(0, 40)}`);
  }
  return found;
}
