// Package readdress tests `controld readdress` on a fleet of three peers and a worker that runs PostgreSQL. Run it with
// `make suite NAME=readdress`.
package readdress
