// Package sitepower is each host's part in `controld poweroff`: the phases, the messages and the Sequence that runs them.
//
// The peer that received the command releases a phase when all hosts have completed the previous one. Every request
// also has the latest start of each phase, so a host that has received one request powers off in order and on time
// without any further help. Requests can only bring phases forward, so they may be repeated, and several peers may
// send them at once. No decision depends on the wall clock.
package sitepower
