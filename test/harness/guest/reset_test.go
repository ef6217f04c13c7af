package main

import (
	"strings"
	"testing"
)

func TestRelay_OnlyAnAnnouncedResetSucceeds(t *testing.T) {
	const announcement, reset = resetMark + " softdog: reboot\n", "[ 9.1] softdog: reboot\n"
	for console, want := range map[string]int{announcement + reset: 0, announcement: -1, reset: -1, announcement + resetMark + "\n" + reset: -1} {
		if got, _ := relay(strings.NewReader(console)); got != want {
			t.Errorf("%q: got the exit code %d, want %d", console, got, want)
		}
	}
}

func TestRelay_StopsAtAPowerCut(t *testing.T) {
	code, cut := relay(strings.NewReader(powerCutMark + "1 200\r\n" + exitMark + "0\n"))
	if code != -1 || cut == nil || cut.note != "1 200" {
		t.Errorf("got the exit code %d and the power cut %v, want only a power cut with its note", code, cut)
	}
}
