// Package systemd reports a peer's state to systemd: status notifications, watchdog pings and extensions of the start
// timeout.
package systemd
