package release

import "testing"

func TestIsBelowFloor(t *testing.T) {
	for version, want := range map[string]bool{
		"v1.37.3+tripod.0.1.0-362":               true,
		"v1.37.3+tripod.0.1.0-2203":              true,
		"v1.37.3+tripod.0.2.0-git20270104011455": true,
		"v1.37.3+tripod.0.2.0":                   false,
		"v1.37.3+tripod.0.2.0.git20270104222146": false,
		"v1.37.3+tripod.0.2.1-git20270201000000": false,
		"v1.38.0+tripod.0.10.0":                  false,
		"v1.37.0":                                false,
	} {
		if got := IsBelowFloor(version); got != want {
			t.Errorf("%s: got %t, want %t", version, got, want)
		}
	}
}
