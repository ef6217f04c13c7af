// Package security tests trust boundaries, security profiles, encryption at rest and site CAs on real hosts.
//
// `make suite NAME=security` runs it. Each top-level test creates and removes its own hosts.
package security
