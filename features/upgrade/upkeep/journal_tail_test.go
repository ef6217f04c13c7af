package upkeep

import (
	"strings"
	"testing"
)

func TestJournalTail_CrashLoop(t *testing.T) {
	const start = `Starting noded.service - Tripod node...
` + "level=INFO msg=one\nlevel=INFO msg=two\nlevel=INFO msg=three\nlevel=INFO msg=four\nlevel=INFO msg=five\nlevel=INFO msg=six\n"
	const end = `noded.service: Main process exited, code=exited, status=2/INVALIDARGUMENT
noded.service: Failed with result 'exit-code'.
Failed to start noded.service - Tripod node.
noded.service: Scheduled restart job, restart counter is at 3.
Stopped noded.service - Tripod node.
`
	stack := "\ngoroutine 1 [running]:\n" + strings.Repeat("main.(*node).run(0xc000012345, {0x1, 0x2})\n\tcmd/noded/run.go:12 +0x1d\n", 20) +
		"created by main.main in goroutine 1\n\tcmd/noded/main.go:7 +0x25\n"
	for reason, more := range map[string]string{
		"noded: this version cannot start":      "",
		"  line 3: key \"name\" already set":    "",
		"panic: assignment to entry in nil map": stack,
		"SIGILL: illegal instruction":           stack + "\nrax    0x0\nrflags 0x10246\n",
	} {
		run := start + reason + "\n" + more + end
		for read := range strings.Count(run, "\n") + 1 {
			journal := run + strings.Join(strings.SplitAfter(run, "\n")[:read], "")
			if got := journalTail(journal, "noded.service", true); !strings.Contains(got, reason) || !strings.Contains(got, "status=2") {
				t.Fatalf("%d lines into the next run: want %q and the exit status, got\n%s", read, reason, got)
			}
		}
	}
}

func TestJournalTail_RunningDaemon(t *testing.T) {
	journal := "noded: a fault of last week\nnoded.service: Scheduled restart job, restart counter is at 1.\nlevel=WARN msg=\"containerd does not answer\"\n"
	if got := journalTail(journal, "noded.service", false); !strings.HasSuffix(got, `containerd does not answer"`) {
		t.Error(got)
	}
}
