// Package guesthost tests noded on a host as Debian 12 boots it: cgroup v2 alone, slices of systemd, swap, logind. The host
// is test/guest/host, a node of the cluster of `make up`. With -short the tests take fewer pods and less memory;
// with -keep the host stays on after them.
package guesthost
