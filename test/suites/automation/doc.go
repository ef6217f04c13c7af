// Package automation installs three bare hosts with the playbook in docs/install/automation.md, and checks that a second
// run changes nothing and that no log has a secret. It then tests controld with contradicting settings and ordinary host
// faults. `make suite NAME=automation` runs it, and installs Debian's ansible-core for it.
package automation
