// Package backup tests `controld backup` with a directory, an OpenSSH server and a MinIO server as destinations.
// `make suite NAME=backup` runs it.
//
// Each step is a subtest that sets up what it needs, so it can be repeated alone with KEEP=1 REUSE=1 RUN=step. The
// exceptions are the steps whose names start with site, which build on each other. site-restore switches the first
// cluster off permanently, and so it does not run on a kept fleet after a failure.
package backup
