package hostdiagnostics

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

const maxErrorBytes = 600

// limitedBuffer fails a write beyond its limit, which closes the pipe and so ends the program. It is safe for
// concurrent use.
type limitedBuffer struct {
	limit int

	mu   sync.Mutex
	data []byte
	full bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := min(len(p), b.limit-len(b.data))
	b.data = append(b.data, p[:n]...)
	if n < len(p) {
		b.full = true
		return n, io.ErrShortWrite
	}
	return n, nil
}

func (b *limitedBuffer) contents() (text string, full bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.full {
		return wholeLines(string(b.data)), true
	}
	return string(b.data), false
}

// wholeLines drops an incomplete last line, which could end with too little of a secret to recognize it.
func wholeLines(text string) string { return text[:strings.LastIndexByte(text, '\n')+1] }

// run returns at most limit bytes of the command's output, also together with an error. It returns when ctx ends, even
// if the program hangs in the kernel.
func (s source) run(ctx context.Context, limit int) (output string, truncated bool, err error) {
	words := strings.Fields(s.command)
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C.UTF-8"}
	stdout, stderr := &limitedBuffer{limit: limit}, &limitedBuffer{limit: min(limit, 64<<10)}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = stdout, stderr, time.Second
	exited := make(chan error, 1)
	go func() { exited <- cmd.Run() }()
	select {
	case err = <-exited:
	case <-ctx.Done():
	}
	output, truncated = stdout.contents()
	message, _ := stderr.contents()
	var exit *exec.ExitError
	switch {
	case truncated:
		return output, true, nil
	case ctx.Err() != nil:
		return wholeLines(output), false, fmt.Errorf("%s did not finish in time", words[0])
	case !errors.As(err, &exit):
		return output, false, err
	case s.reportsHealth && strings.HasSuffix(s.name, ".txt"): // The status commands print their warnings to standard error.
		return output + message, false, nil
	case s.reportsHealth && output != "":
		return output, false, nil
	case strings.Contains(s.command, " config"): // A parser's message can quote any part of the file.
		return "", false, fmt.Errorf("the configuration cannot be loaded: run `%s` on the host to see why", s.command)
	}
	if len(message) > maxErrorBytes {
		message = wholeLines(message[:maxErrorBytes])
	}
	return output, false, fmt.Errorf("%s: %w: %s", words[0], err, strings.TrimSpace(message))
}
