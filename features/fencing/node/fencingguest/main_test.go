package fencingguest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

const (
	// roleEnv makes the test program act as another process of the node.
	roleEnv = "TRIPOD_TEST_ROLE"
	// patience is long, because an emulated CPU on a busy machine is slow.
	patience = 5 * time.Minute
)

func TestMain(m *testing.M) {
	if os.Getenv("TRIPOD_GUEST") == "" {
		return // These tests reconfigure and reset the machine that they run on.
	}
	var err error
	switch os.Getenv(roleEnv) {
	case "writer":
		err = runWriter(os.Args[1])
	case "agent":
		err = runAgent()
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func child(role string, args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), roleEnv+"="+role), os.Stderr
	return cmd
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
}
