// Package upgrade tests a rolling upgrade from the last release to this tree under write load, its rollback, and the
// refusal of an upgrade from before 0.2.0. The folder stored holds the data that each release wrote.
package upgrade
