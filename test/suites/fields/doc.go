// Package fields checks that Tripod's handling of every field and enumeration value of the kinds that it acts on, and of
// every well-known annotation, is recorded in fields.txt. The header of that file describes its format. The test walks the
// API types, so it fails for a field or value added by a new Kubernetes version until that has an entry. It verifies each
// entry by parsing or running the code.
package fields
