package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// progress copies ginkgo's verbose output to a log, and prints a line each time a test has ended, and a sign of life a
// minute when none has.
type progress struct {
	out      io.Writer
	total    int
	done     int
	failed   int
	streamed bool               // one process: the name comes before the test, and its end after; else the end comes first
	passes   func(result) error // told of each test that passed; its first error ends follow

	began   time.Time
	name    string  // streamed: of the test that runs
	pending *ending // not streamed: how the test ended whose name comes next
	said    time.Time
	err     error // the first of passes
}

// ended is the line of ginkgo's that begins the report of a test that ran: "• [1.234 seconds]", "• [FAILED] [1.234
// seconds]". A test that skipped itself begins with "S [SKIPPED]".
var ended = regexp.MustCompile(`^(?:•|S) (?:\[([A-Z]+)!?\] )?\[([0-9.]+) seconds\]`)

// labels is what ginkgo puts behind a name: "… [Slow] [sig-apps, Slow]". Each test's first label is its SIG, or its driver.
var labels = regexp.MustCompile(` \[(sig-[a-z-]+|Driver: [^],]+)(, [^]]*)?\]$`)

// ending is how a test ended: "" for passed, else ginkgo's word.
type ending struct {
	word    string
	seconds float64
}

// line takes one line of ginkgo's.
func (p *progress) line(l string) {
	if m := ended.FindStringSubmatch(l); m != nil {
		seconds, _ := strconv.ParseFloat(m[2], 64) // digits and dots by the expression; what is no number counts as none
		v := &ending{m[1], seconds}
		if p.streamed {
			p.tell(v, p.name)
		} else {
			p.pending = v
		}
		return
	}
	if strings.HasPrefix(l, "[sig-") || strings.HasPrefix(l, ofDriver) {
		l = labels.ReplaceAllString(versions.ReplaceAllString(l, ""), "")
		if p.pending != nil {
			p.tell(p.pending, l)
			p.pending = nil
		} else {
			p.name = l
		}
	}
}

func (p *progress) tell(v *ending, name string) {
	p.done++
	word := v.word
	switch word {
	case "":
		word = "ok"
		if err := p.passes(result{Name: name, State: passed, Seconds: v.seconds}); err != nil && p.err == nil {
			p.err = err
		}
	case "SKIPPED":
	default:
		p.failed++
	}
	if before, _, ok := strings.Cut(name, conformanceTag); ok {
		name = strings.TrimSpace(before)
	}
	fmt.Fprintf(p.out, "[%5.0f s] %d of %d, %d failed: %s %d s: %s\n", time.Since(p.began).Seconds(), p.done, p.total, p.failed, word, int(v.seconds), name)
	p.said = time.Now()
}

// follow reads ginkgo's output to its end, and returns the first error of reading it, of log or of passes.
func (p *progress) follow(r io.Reader, log io.Writer) error {
	p.began, p.said = time.Now(), time.Now()
	lines := make(chan string)
	var err error
	go func() {
		defer close(lines)
		b := bufio.NewReader(r)
		for {
			l, rerr := b.ReadString('\n')
			if l != "" {
				lines <- l
			}
			if rerr != nil {
				if rerr != io.EOF {
					err = rerr
				}
				return
			}
		}
	}()
	alive := time.NewTicker(10 * time.Second)
	defer alive.Stop()
	var logErr error
	for {
		select {
		case l, ok := <-lines:
			if !ok {
				return cmp.Or(err, logErr, p.err)
			}
			if _, werr := io.WriteString(log, l); werr != nil && logErr == nil {
				logErr = werr
			}
			p.line(strings.TrimRight(l, "\n"))
		case <-alive.C:
			if time.Since(p.said) >= time.Minute {
				fmt.Fprintf(p.out, "[%5.0f s] %d of %d, %d failed: still running\n", time.Since(p.began).Seconds(), p.done, p.total, p.failed)
				p.said = time.Now()
			}
		}
	}
}
