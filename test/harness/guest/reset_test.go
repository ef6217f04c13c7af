package main

import (
	"strings"
	"testing"
)

func TestRelay_OnlyAnAnnouncedResetSucceeds(t *testing.T) {
	const announcement, reset = resetMark + " softdog: reboot\n", "[ 9.1] softdog: reboot\n"
	for console, want := range map[string]int{announcement + reset: 0, announcement: -1, reset: -1, announcement + resetMark + "\n" + reset: -1} {
		if got := relay(strings.NewReader(console)); got != want {
			t.Errorf("%q: got the exit code %d, want %d", console, got, want)
		}
	}
}
