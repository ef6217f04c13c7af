// Package notify tests the notifications on a fleet. A host outside the cluster runs Debian's Exim, with STARTTLS and
// authentication, and rsyslog. Run it with `make suite NAME=notify`.
package notify
