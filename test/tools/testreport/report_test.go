package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const passingEvents = `{"Action":"output","Package":"a","Test":"TestGood","Output":"detail\n"}
{"Action":"pass","Package":"a","Test":"TestGood/sub","Elapsed":1}
{"Action":"pass","Package":"a","Test":"TestGood","Elapsed":2}
`

// replay runs a command that prints the output and exits with the code.
func replay(t *testing.T, output, code string) (screen, prefix string, err error) {
	t.Helper()
	prefix = filepath.Join(t.TempDir(), "suite")
	var shown strings.Builder
	err = run(&shown, []string{"-log", prefix + ".log", "-results", prefix, "-want-tests", "sh", "-c", `printf %s "$0"; exit $1`, output, code})
	return shown.String(), prefix, err
}

func TestRun_KeepsEventsAndText(t *testing.T) {
	screen, prefix, err := replay(t, "plain\n"+passingEvents, "0")
	if err != nil || !strings.Contains(screen, "1 passed, 0 failed") {
		t.Errorf("got %v and %q, want one passed test", err, screen)
	}
	for extension, want := range map[string]string{".json": passingEvents, ".log": "plain\ndetail\n"} {
		if got, err := os.ReadFile(prefix + extension); string(got) != want {
			t.Errorf("%s: got %q (%v), want %q", extension, got, err, want)
		}
	}
}

func TestRun_ShowsOnlyTheOutputOfFailures(t *testing.T) {
	for name, output := range map[string]string{
		"failed test": `{"Action":"output","Package":"a","Test":"TestBad","Output":"the cause\n"}` + "\n" + `{"Action":"fail","Package":"a","Test":"TestBad"}`,
		"build error": `{"Action":"build-output","ImportPath":"b","Output":"the cause\n"}`,
		"plain text":  "the cause",
		"long crash": `{"Action":"output","Package":"a","Test":"TestBad","Output":"panic: the cause\n"}` +
			strings.Repeat("\n"+`{"Action":"output","Package":"a","Test":"TestBad","Output":"frame\n"}`, 3*excerptLines),
	} {
		screen, _, err := replay(t, passingEvents+output, "3")
		var exit *exec.ExitError
		if !errors.As(err, &exit) || exit.ExitCode() != 3 || !strings.Contains(screen, "the cause") || strings.Contains(screen, "detail") {
			t.Errorf("%s: got %v and %q, want exit code 3 and only the cause", name, err, screen)
		}
	}
}

func TestRun_FailsIfNoTestPassed(t *testing.T) {
	if _, _, err := replay(t, `{"Action":"pass","Package":"a"}`, "0"); !errors.Is(err, errNoTests) {
		t.Errorf("got %v, want %v", err, errNoTests)
	}
}

func TestSlowest_OmitsSubtestsAndCachedResults(t *testing.T) {
	_, prefix, err := replay(t, passingEvents+`{"Action":"pass","Package":"a","Test":"TestSlow","Elapsed":5}
{"Action":"pass","Package":"b","Test":"TestCached","Elapsed":9}
{"Action":"output","Package":"b","Output":"ok  \tb\t(cached)\n"}`, "0")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	want := "slowest tests:\n     5.0 s  a TestSlow\n     2.0 s  a TestGood\n"
	if err := printSlowest(&got, []string{prefix + ".json"}); err != nil || got.String() != want {
		t.Errorf("got %q (%v), want %q", got.String(), err, want)
	}
}
