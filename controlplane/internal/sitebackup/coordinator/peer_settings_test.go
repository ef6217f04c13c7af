package coordinator

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
)

func TestDestinationWarnings_NameThePeersThatDiffer(t *testing.T) {
	for _, c := range []struct{ a, b, want string }{
		{},
		{a: "/mnt on a", b: "/mnt on a"},
		{a: "/mnt on a", want: "peer b has no backup destination, so no backups are made while it leads"},
		{b: "/mnt on a", want: "peer a has no backup destination, so no backups are made while it leads"},
		{a: "/mnt on a", b: "/mnt on b", want: "peer b backs up to /mnt on b, but peer a to /mnt on a"},
	} {
		got := strings.Join(health.Messages(destinationWarnings([]peerDestination{{peer: "a", destination: c.a}, {peer: "b", destination: c.b}})), "\n")
		wantEqual(t, "has a warning: "+got, got != "", c.want != "")
		wantText(t, got, c.want)
	}
}
