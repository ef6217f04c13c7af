package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

// With YEARS_TELLER set, the test binary prints the wall time and its uptime for each byte that it reads.
func TestMain(m *testing.M) {
	if os.Getenv("YEARS_TELLER") == "" {
		os.Exit(m.Run())
	}
	began := time.Now()
	for b := []byte{0}; ; {
		if _, err := os.Stdin.Read(b); err != nil {
			os.Exit(0)
		}
		fmt.Println(time.Now().Unix(), int(time.Since(began).Seconds()))
	}
}

func TestOffsetClock_ShiftsOnlyWallTime(t *testing.T) {
	const day = 24 * time.Hour
	c := offsetClock{offsetAddrByPID: map[int]int64{}}
	if err := c.advance(day); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), "YEARS_TELLER=1")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	gone, err := c.start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer gone()
	lines := bufio.NewReader(out)
	for _, ahead := range []time.Duration{day, 61 * day, 121 * day} {
		before := time.Now()
		if _, err := in.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		line, err := lines.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		var wall, ran int64
		if _, err := fmt.Sscan(line, &wall, &ran); err != nil {
			t.Fatal(err)
		}
		if at := time.Unix(wall, 0).Add(-ahead); at.Before(before.Truncate(time.Second)) || at.After(time.Now()) {
			t.Errorf("a clock that is %v ahead shows %v at %v", ahead, time.Unix(wall, 0), before)
		}
		if time.Duration(ran)*time.Second > day {
			t.Errorf("the monotonic clock was set too: the program thinks that it ran for %d s", ran)
		}
		if err := c.advance(60 * day); err != nil {
			t.Fatal(err)
		}
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
