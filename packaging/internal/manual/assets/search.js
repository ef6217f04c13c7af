// This script shows the sections of the manual that contain every word of the query in the URL.
// search-index.js defines searchIndex. Text reaches the page only as text nodes, never as HTML.
"use strict";

const maxResults = 50;

// score is 0 if a word is missing. A match in a title counts more than matches in the text.
function score(entry, words) {
  const page = entry.page.toLowerCase();
  const heading = entry.heading.toLowerCase();
  const text = entry.text.toLowerCase();
  let total = 0;
  for (const word of words) {
    let points = Math.min(text.split(word).length - 1, 5);
    if (heading.includes(word)) points += 10;
    if (page.includes(word)) points += heading ? 4 : 20;
    if (points === 0) return 0;
    total += points;
  }
  // A pasted error message should lead to the section that quotes it.
  if (words.length > 1 && text.includes(words.join(" "))) total += 5 * words.length;
  return total;
}

// excerpt returns a paragraph with the text around the first match, with the words marked.
function excerpt(text, words) {
  const lower = text.toLowerCase();
  const match = [words.join(" "), ...words].map((word) => lower.indexOf(word)).find((i) => i >= 0) ?? 0;
  const start = match < 70 ? 0 : text.lastIndexOf(" ", match - 70) + 1;
  const end = text.indexOf(" ", match + 150);
  const shown = (start > 0 ? "… " : "") + (end < 0 ? text.slice(start) : text.slice(start, end) + " …");
  const pattern = words.map((word) => word.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");
  const paragraph = document.createElement("p");
  // Splitting at a capturing group puts the matches at the odd positions.
  shown.split(new RegExp(`(${pattern})`, "i")).forEach((part, i) => {
    const parent = i % 2 ? paragraph.appendChild(document.createElement("mark")) : paragraph;
    parent.append(part);
  });
  return paragraph;
}

function showResults(query) {
  const summary = document.getElementById("summary");
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) {
    summary.textContent = "Enter one or more words in the search field.";
    return;
  }
  const results = searchIndex
    .map((entry) => ({ entry, points: score(entry, words) }))
    .filter((result) => result.points > 0)
    .sort((a, b) => b.points - a.points);
  const count = results.length === 1 ? "1 section matches" : `${results.length} sections match`;
  summary.textContent = `${count} “${query}”.` + (results.length > maxResults ? ` The best ${maxResults} are shown.` : "");
  for (const { entry } of results.slice(0, maxResults)) {
    const link = document.createElement("a");
    link.href = entry.url;
    link.textContent = entry.heading ? `${entry.page}: ${entry.heading}` : entry.page;
    const item = document.createElement("li");
    item.append(link, excerpt(entry.text, words));
    document.getElementById("results").append(item);
  }
}

const query = new URLSearchParams(location.search).get("q") ?? "";
document.querySelector("header input").value = query;
showResults(query);
