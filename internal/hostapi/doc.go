// Package hostapi is the table of the daemons' own HTTP routes, on local sockets and between hosts.
//
// A feature declares its rows with [Define], in a file routes.go beside the types of their requests and responses. The
// server binds a function to a row with [Handle], and a client uses the same row with [Call]. A listener reads the row
// to decide who may call it, what the store must provide, and what the timeline records. [Table] lists the rows.
//
// A request is sent as JSON, unless its type is url.Values or a struct whose fields are tagged `query:"name"` or
// `path:"wildcard"`. Such a field is a string, a bool, a signed integer, a time.Duration or a []string.
package hostapi
