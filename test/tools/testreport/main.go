// Command testreport runs test commands for .ci/gotest and summarizes their results.
//
//	testreport run -log FILE -results PREFIX [-want-tests] COMMAND…
//	testreport slowest FILE.json…
//
// The run command writes the whole output as text to the log, the events of `go test -json` to PREFIX.json, and the
// output of the failures to PREFIX.failed. It prints progress and failures, and exits with the exit code of COMMAND.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
)

func main() {
	err := errors.New("usage: testreport run FLAG… COMMAND…, or testreport slowest FILE.json…")
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "run":
			err = run(os.Stdout, os.Args[2:])
		case "slowest":
			err = printSlowest(os.Stdout, os.Args[2:])
		}
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		os.Exit(max(exit.ExitCode(), 1))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}
