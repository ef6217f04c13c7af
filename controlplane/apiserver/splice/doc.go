// Package splice inserts pre-encoded items into the response to a list request.
//
// Upstream's handler gets a list from the storage and encodes all of it, and cannot accept encoded bytes. So the
// storage returns an empty list and passes the items to this package. The handler writes the empty list in the
// negotiated media type, with the resource version and continue token, and the items are inserted during that write.
// Upstream still handles authorization, options, errors and metrics.
//
// Splicing is only enabled if the response is certain to be a plain list, a list of metadata or a table. It is not used
// for indented output, or for a response that the audit log has to record. The items of a YAML list are all encoded before
// the response begins (yaml.go).
package splice
