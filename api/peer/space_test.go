package peer

import (
	"strings"
	"testing"
)

func TestSpaceStatus_AdviceWhenFull(t *testing.T) {
	for _, c := range []struct {
		s    *SpaceStatus
		want string // "" for no problem
	}{
		{nil, ""},
		{&SpaceStatus{Used: 3 << 30, Limit: 4 << 30}, ""},
		{&SpaceStatus{Used: 39 << 27, Limit: 5 << 30}, "nearly full (4.88 GiB of 5.00 GiB)"},
		{&SpaceStatus{Used: 4 << 30, Limit: 4 << 30, Full: true}, "NOSPACE"},
		{&SpaceStatus{Used: 1 << 30, Limit: 4 << 30, Full: true}, "below 3.60 GiB"},
	} {
		err := c.s.Problem()
		switch {
		case c.want == "":
			if err != nil {
				t.Errorf("%+v: got %v, want nil", c.s, err)
			}
		case err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "kubectl delete events"):
			t.Errorf("%+v: got %v, want %q and what to delete", c.s, err, c.want)
		}
	}
}
