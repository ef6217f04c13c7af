// Package splice puts items that are encoded already into the answer to a list.
//
// Upstream's handler takes a list from the storage and encodes it whole, and has no place for bytes. So the storage gives it
// a list without items, and leaves those here; what the handler then writes is the head and the end of the answer, in the
// media type that it negotiated, with resource version and continuation. The items go in between, while it writes.
// Authorization, options, errors and metrics stay upstream's.
//
// A request gets the offer only if its answer can be nothing but a plain list: not a table, not metadata alone, neither
// YAML nor indented, and not one that the audit log has to hold.
package splice
