package main

import (
	"fmt"
	"net/http"
	"testing"
)

func TestVisits_CountSurvivesThePod(t *testing.T) {
	volume := t.TempDir()
	for i, pod := range []string{"first", "second"} {
		want := fmt.Sprintf("This is visit %d, served by the pod %s\n", i+1, pod)
		if _, got := serve(visitsHandler(pod, volume), remoteClient, "/"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVisits_FailsWithoutItsVolume(t *testing.T) {
	if got, _ := serve(visitsHandler("pod", t.TempDir()+"/missing"), remoteClient, "/"); got != http.StatusInternalServerError {
		t.Errorf("got status %d, want 500", got)
	}
}

func TestVisits_HasNoTestEndpoints(t *testing.T) {
	for _, target := range []string{"/env", "/files", "/eat", "/exit", "/size", "/slow"} {
		if got, _ := serve(visitsHandler("pod", t.TempDir()), remoteClient, target); got != http.StatusNotFound {
			t.Errorf("%s: got status %d, want 404", target, got)
		}
	}
}
