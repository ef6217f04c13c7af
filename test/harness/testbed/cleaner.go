package testbed

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// cleanerScript starts to work when its input ends, which also happens if the owner is killed. It captures the output
// of its commands, because the reader of its own output may be gone by then.
const cleanerScript = `
fleet=$1 logs=$2 attached=$3 keep=$4
trap '' HUP INT PIPE
read -r result
if [ "$result" != passed ]; then
  rm -rf "$logs"
  timeout -s KILL 120 "$fleet" collect "$logs" >/dev/null 2>&1
  $attached || cp "$TRIPOD_STATE"/logs/*.log "$logs" 2>/dev/null
  echo "testbed: the hosts' logs are in $logs"
fi
if $attached; then exit 0; fi
if $keep; then
  echo "testbed: the fleet is kept; to remove it, run: (. $TRIPOD_STATE/env; test/fleet/fleet down)"
  exit 0
fi
out=$("$fleet" down 2>&1) || { echo "$out"; exit 1; }`

// cleaner is the process that holds a testbed's lock, saves its logs and removes its fleet.
type cleaner struct {
	process *exec.Cmd
	input   io.WriteCloser
	once    sync.Once
}

func (b *Testbed) startCleaner(lock *os.File) (*cleaner, error) {
	process := exec.Command("sh", "-c", cleanerScript, "testbed-cleaner",
		fleet.Script(), b.Logs, strconv.FormatBool(b.spec.Attach), strconv.FormatBool(isSet("KEEP")))
	process.Env, process.ExtraFiles = b.Environ(), []*os.File{lock}
	// A caller that reads the owner's output to its end thereby waits for the cleanup.
	process.Stdout = os.Stderr
	// Signals for the owner's process group must not reach the cleaner.
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	input, err := process.StdinPipe()
	if err == nil {
		err = process.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the testbed's cleanup process: %w", err)
	}
	return &cleaner{process: process, input: input}, nil
}

// finish starts the cleanup and waits for it. Later calls do nothing.
func (c *cleaner) finish(failed bool) (err error) {
	c.once.Do(func() {
		if !failed {
			_, err = io.WriteString(c.input, "passed\n")
		}
		if err = errors.Join(err, c.input.Close(), c.process.Wait()); err != nil {
			err = fmt.Errorf("clean up the testbed: %w", err)
		}
	})
	return err
}
