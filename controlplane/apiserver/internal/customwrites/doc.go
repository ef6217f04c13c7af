// Package customwrites lowers the cost of writing custom resources.
//
// Upstream holds a custom resource as nested maps. A write decodes them from JSON three times, converts their managed
// fields to JSON about ten times, and validates and compares the whole object, however little has changed. This package
// runs upstream's handlers, registry, field manager and validators, and gives them less to do:
//
//   - JSON is parsed and encoded without reflection (package jsonobject, encode.go).
//   - The JSON of a server-side apply is not parsed as YAML (package applyjson).
//   - A top-level field that is known to need no pruning or defaults is only parsed (decoder.go). So is metadata that
//     differs from an earlier version only in its counters, times and sets of managed fields.
//   - The field manager does not see the parts of an object that a write leaves alone (fieldmanager.go).
//   - After admission, the sets of managed fields are replaced by short placeholders (fieldsets.go).
//   - A part of an object that has passed validation is not validated again (validation.go).
//   - CEL rules read fields without copying their schemas (rules.go).
//
// The only state between requests is a table of fixed size with the hashes of values that have passed a check
// (checks.go). No object is cached or shared.
//
// These shortcuts only ever accept. If input is unusual, or would cause an error or a warning, upstream's code processes
// all of it and gives its own answer.
//
// Upstream does not export what it builds for a CRD, so package unexported reads it by reflection. This package changes only
// its own copies.
package customwrites
