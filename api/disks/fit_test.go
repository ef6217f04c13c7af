package disks

import "testing"

const mib = 1 << 20

func TestFit_RoundsUpWithinLimit(t *testing.T) {
	for _, c := range []struct {
		size, limit, smallest, want int64
		code                        Code
	}{
		{size: 0, want: mib}, {size: 1, want: mib}, {size: 1000000000, want: 954 * mib}, {size: mib, smallest: 16 * mib, want: 16 * mib},
		{size: 5 * mib, limit: 5 * mib, want: 5 * mib}, {size: 1100000, limit: 1103000, want: 1101824},
		{size: mib, limit: 8 * mib, smallest: 16 * mib, code: OutOfRange}, {size: 2000001, limit: 2000002, code: OutOfRange},
	} {
		got, err := Fit(c.size, c.limit, c.smallest, mib)
		if got != c.want || err != nil && CodeOf(err) != c.code || err == nil && c.code != "" {
			t.Errorf("%+v: got %d, %v, want %d and code %q", c, got, err, c.want, c.code)
		}
	}
}
