package sysctl

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestEnforcer_WritesOnlyWrongValues(t *testing.T) {
	for _, tc := range []struct {
		name, have, want string
		s                Setting
	}{
		{"wrong", "0", "1", Setting{Value: "1"}},
		{"right", "1", "1", Setting{Value: "1"}},
		{"kernel default", "60", "3600", Setting{Value: "3600", Default: "60"}},
		{"an operator's choice", "120", "120", Setting{Value: "3600", Default: "60"}},
		{"too low", "65536", "131072", Setting{Value: "131072", AtLeast: true}},
		{"higher than needed", "262144", "262144", Setting{Value: "131072", AtLeast: true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			file := fakeSysctlPath(t, "net/x/y")
			if err := os.WriteFile(file, []byte(tc.have+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			tc.s.Name = "net.x.y"
			var k Enforcer
			if reset, err := k.Enforce(tc.s); err != nil || len(reset) > 0 {
				t.Fatalf("first call: got %v, %v; want no resets", reset, err)
			}
			b, err := os.ReadFile(file)
			if got := strings.TrimSpace(string(b)); err != nil || got != tc.want {
				t.Errorf("got %s, %v; want %s", got, err, tc.want)
			}
			if tc.have == tc.want {
				return
			}
			if err := os.WriteFile(file, []byte(tc.have+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if reset, err := k.Enforce(tc.s); err != nil || !slices.Equal(reset, []string{"net.x.y=" + tc.have}) {
				t.Errorf("after an external change: got %v, %v; want the change reported", reset, err)
			}
		})
	}
}

func TestEnforcer_MissingSettingFailsUnlessOptional(t *testing.T) {
	fakeSysctlPath(t, "net/x")
	if _, err := new(Enforcer).Enforce(Setting{Name: "net.x.y", Value: "1", Optional: true}); err != nil {
		t.Errorf("optional setting: got %v, want nil", err)
	}
	if _, err := new(Enforcer).Enforce(Setting{Name: "net.x.y", Value: "1"}); err == nil || !strings.Contains(err.Error(), "set net.x.y to 1") {
		t.Errorf("required setting: got %v, want an error that names it", err)
	}
}

// fakeSysctlPath points root at a temporary directory, creates the parent of name there, and returns the path of name.
func fakeSysctlPath(t *testing.T, name string) string {
	t.Helper()
	was := procSysDir
	procSysDir = t.TempDir()
	t.Cleanup(func() { procSysDir = was })
	file := filepath.Join(procSysDir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	return file
}
