// Package rtnetlink lists and watches network interfaces, addresses and routes. In addition to package netlink, it
// retries interrupted dumps and tells watchers when they have missed updates.
package rtnetlink
