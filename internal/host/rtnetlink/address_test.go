package rtnetlink

import (
	"fmt"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

func TestStableAddresses_PrefersStatic(t *testing.T) {
	var all []netlink.Addr
	for _, x := range []struct { // the newest first
		prefix string
		flags  int
	}{
		{"2001:db8::6/64", unix.IFA_F_TEMPORARY}, {"2001:db8::5/128", unix.IFA_F_DEPRECATED}, {"2001:db8::4/128", unix.IFA_F_PERMANENT},
		{"2001:db8::3/64", unix.IFA_F_PERMANENT}, {"2001:db8::2/64", unix.IFA_F_PERMANENT}, {"2001:db8::1/64", 0},
	} {
		a, err := netlink.ParseAddr(x.prefix)
		if err != nil {
			t.Fatal(err)
		}
		a.Flags = x.flags
		all = append(all, *a)
	}
	if got := fmt.Sprint(StableAddresses(all)); got != "[2001:db8::2/64 2001:db8::3/64 2001:db8::1/64 2001:db8::4/128]" {
		t.Errorf("got %s, want the addresses ::2, ::3, ::1 and ::4 in that order", got)
	}
}
