// Package guesthost tests noded in a Debian 13 virtual machine with cgroup v2, udev, AppArmor, swap and logind.
// test/harness/guest/host boots the machine and joins it to the cluster of `make up`. With -short the tests use fewer pods and
// less memory. With -keep the machine keeps running afterwards.
package guesthost
