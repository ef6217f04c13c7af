package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestSnapshotAndRestore_ExplainMistakenArguments(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{args: []string{"restore", "latest", "--yes"}, want: "`controld backup restore`"},
		{args: []string{"snapshot", "save", ""}, want: "FILE is empty"},
	} {
		command := root()
		command.SetArgs(c.args)
		command.SetOut(io.Discard)
		if err := command.ExecuteContext(t.Context()); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q: got %v, want an error with %q", c.args, err, c.want)
		}
	}
	for ref, want := range map[string]string{"": "SNAPSHOT is empty", "latest": "`controld backup restore latest`"} {
		if _, _, err := fetch(t.Context(), peer.Config{}, ref); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the snapshot %q: got %v, want an error with %q", ref, err, want)
		}
	}
}
