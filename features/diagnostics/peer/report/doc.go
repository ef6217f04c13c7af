// Package report writes the self-contained HTML page of `controld report`.
//
// The page carries its data as JSON, and its script renders one page of each table at a time. The script inserts data
// only as text nodes. A Content Security Policy enforces that, and forbids all network requests.
package report
