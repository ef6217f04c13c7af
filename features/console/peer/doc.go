// Package peer makes the pages of the console, and the static report, from the same sections.
//
// A page is rebuilt for each request, from parts that all viewers share (parts.go). A part is read only while a view
// needs it, and less often the more it costs. Nothing runs while no console is open. rights.go decides what a user sees,
// and scrub.go redacts the text.
package peer
