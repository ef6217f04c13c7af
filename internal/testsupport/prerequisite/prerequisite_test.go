package prerequisite

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

const caseEnv = "TRIPOD_TEST_PREREQUISITE_CASE"

func TestMain(m *testing.M) {
	EnterUserNamespace()
	if os.Getenv(caseEnv) == "package" {
		MissingForPackage("an absent feature")
	}
	m.Run()
}

// runCase runs the top-level test t in a child process.
func runCase(t *testing.T, attributes *syscall.SysProcAttr, name, strict string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), caseEnv+"="+name, strictEnv+"="+strict)
	cmd.SysProcAttr = attributes
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestMissing_SkipsUnlessStrict(t *testing.T) {
	cases := map[string]func(){
		"program":  func() { Programs(t, "/proc/self/exe", "absent-program") },
		"file":     func() { File(t, "/proc/self"); File(t, "/absent") },
		"device":   func() { Device(t, os.DevNull); Device(t, "/dev/absent") },
		"unpacked": func() { UnpackedPackage(t, "absent") },
		"package":  func() {}, // TestMain handles this case.
	}
	if check, isChild := cases[os.Getenv(caseEnv)]; isChild {
		check()
		t.Fatal("the test continued without its prerequisite")
	}
	for name := range cases {
		for strict, wantFailure := range map[string]bool{"": false, "1": true} {
			out, err := runCase(t, nil, name, strict)
			if (err != nil) != wantFailure || !strings.Contains(out, "missing prerequisite: ") || !strings.Contains(out, "absent") {
				t.Errorf("%s with %s=%s: got %v and %q, want failure=%t and the reason", name, strictEnv, strict, err, out, wantFailure)
			}
		}
	}
}

func TestUserNamespace_AllowsNamespacesButIsNotRoot(t *testing.T) {
	if os.Getenv(caseEnv) != "" {
		Namespaces(t)
		Root(t)
		return
	}
	if err := probeNamespaces(newUserNamespace()); err != nil {
		Missing(t, "%v", err)
	}
	if out, err := runCase(t, newUserNamespace(), "child", ""); err != nil || !strings.Contains(out, "root privileges on the machine") {
		t.Errorf("got %v and %q, want a skip because of root privileges", err, out)
	}
}
