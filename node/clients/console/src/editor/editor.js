// @ts-check
"use strict";

// Conveniences for the rule editor. Its forms also work without them.

const zone = document.getElementById("time_zone");
if (zone instanceof HTMLInputElement) zone.value ||= Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * Returns a field's text as a picker's value. A time with an offset is converted to the form's time zone.
 * @param {string} text
 */
function pickerValue(text) {
  const value = text.trim().replace(" ", "T").replaceAll(" ", "");
  if (!/T.*[Z+-]/.test(value) || !(zone instanceof HTMLInputElement)) return value;
  try {
    // Swedish dates follow ISO 8601.
    return new Date(value).toLocaleString("sv", { timeZone: zone.value.trim() });
  } catch {
    return "";
  }
}

// A picker fills in its text field, which can also hold what a picker cannot: an offset.
for (const field of document.querySelectorAll("input")) {
  if (!field.dataset.picker) continue;
  const picker = document.createElement("input");
  Object.assign(picker, { type: field.dataset.picker, tabIndex: -1, ariaHidden: "true" });
  // Without a form, its value cannot block a submission.
  picker.setAttribute("form", "");
  picker.addEventListener("input", () => (field.value = picker.value.replace("T", " ")));
  const button = document.createElement("button");
  Object.assign(button, { type: "button", textContent: "Pick…", ariaLabel: `Pick: ${field.labels?.[0]?.textContent}` });
  button.addEventListener("click", () => {
    picker.value = pickerValue(field.value);
    picker.showPicker();
  });
  const row = Object.assign(document.createElement("span"), { className: "picker" });
  field.replaceWith(row);
  row.append(field, button, picker);
  if (field.autofocus) field.focus();
}

/**
 * Returns each weight's share of the total, or NaN for all if one is invalid. `null` is an absent entry.
 * @param {(string | null | undefined)[]} texts
 */
function shares(texts) {
  // The source may have a weight in parentheses.
  const weights = texts.map((text) => {
    const weight = Number(text?.replace(/[()]/g, ""));
    return text === null ? 0 : Number.isInteger(weight) && weight > 0 ? weight : NaN;
  });
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  return weights.map((weight) => weight / total);
}

/** @param {number} share */
function percent(share) {
  return share ? `${(share * 100).toLocaleString("en", { maximumSignificantDigits: 4 })} %` : "–";
}

function showOdds() {
  const rows = [...document.querySelectorAll("tr[data-weight]")];
  const saved = shares(rows.map((row) => row.getAttribute("data-weight")));
  const added = document.getElementById("new_weight");
  const kept = rows.map((row) => (row.querySelector(":checked") ? null : row.querySelector("input")?.value));
  const typed = shares([...kept, added instanceof HTMLInputElement && added.value ? added.value : null]);
  rows.forEach((row, at) => {
    row.querySelector(".saved")?.replaceChildren(percent(saved[at]));
    // Screen readers announce only the row that is being edited.
    row.querySelector("output")?.setAttribute("aria-live", row.matches(":focus-within") ? "polite" : "off");
    row.querySelector("output")?.replaceChildren(percent(typed[at]));
    row.querySelector("progress")?.setAttribute("value", String(typed[at] || 0));
  });
}
showOdds();
addEventListener("input", showOdds);

// Shows who gets which value while the user types. The button does the same without this script.
const effect = document.getElementById("effect");
const form = effect?.closest("form");
let [isAsking, isOutdated] = [false, false];
async function showEffect() {
  isOutdated = true;
  if (!effect || !form || isAsking) return;
  isAsking = true;
  // One request at a time, because each compiles the rules.
  while (isOutdated && !document.body.ariaBusy) {
    isOutdated = false;
    const body = new URLSearchParams({ try: "yes" });
    new FormData(form).forEach((value, name) => typeof value === "string" && body.append(name, value));
    const page = await fetch(location.href, { method: "POST", body }).then((response) => response.text(), () => "");
    const shown = new DOMParser().parseFromString(page, "text/html").getElementById("effect");
    effect.replaceChildren(...(shown?.childNodes ?? []));
  }
  isAsking = false;
}
form?.addEventListener("input", () => void showEffect());

// Checks take a moment, and a second submission would be refused as out of date.
addEventListener("submit", (event) => {
  if (document.body.ariaBusy) event.preventDefault();
  document.body.ariaBusy = "true";
});
addEventListener("pageshow", () => (document.body.ariaBusy = null));
