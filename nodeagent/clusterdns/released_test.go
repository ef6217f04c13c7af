package clusterdns

import (
	"encoding/json"
	"net/netip"
	"testing"

	"github.com/tripod-cluster/tripod/test/harness/testrelease"
)

func TestReleasedRecords_OpenWhole(t *testing.T) {
	testrelease.Each(t, func(t *testing.T, host testrelease.Host) {
		file := host.NodeDir + "/dns.json"
		s, err := New(Config{Addr: netip.MustParseAddr("127.0.0.1"), Domain: "cluster.local", StateFile: file})
		host.Must(err)
		var stored []json.RawMessage
		host.Must(json.Unmarshal(host.Read(file), &stored))
		loaded, _ := s.zone.all()
		if len(loaded) == 0 || len(loaded) != len(stored) {
			t.Fatalf("got %d Services, want %d", len(loaded), len(stored))
		}
		byName := map[string]*Service{}
		for _, service := range loaded {
			byName[service.Name] = service
		}
		for _, text := range stored {
			var service Service
			host.Must(json.Unmarshal(text, &service))
			host.WantWhole(text, byName[service.Name])
		}
	})
}
