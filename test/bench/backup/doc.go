// Package backup compares a volume's backup with plain restic. docs/benchmarks/speed-backup.md describes the method.
package backup
