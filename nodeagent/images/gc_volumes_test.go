package images

import "testing"

func TestCollect_PercentagesExcludeSpaceReservedForVolumes(t *testing.T) {
	for used, want := range map[uint64]int{90: 1, 99: 0} {
		svc := &store{have: map[string]bool{"unused": true}}
		c := Collector{Images: svc, VolumeSpace: func(string) uint64 { return 80 }, usage: func(string) (uint64, uint64, error) { return 100, used, nil }}
		for range 2 { // the first call only notes which images there are
			if _, err := c.Collect(t.Context(), nil, nil); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(svc.have); got != want {
			t.Errorf("%d of 100 bytes used, 80 of them by volumes: got %d images left, want %d", used, got, want)
		}
	}
}

func TestCollect_RemovesImagesBeforeTheTrashGivesWay(t *testing.T) {
	for trash, want := range map[uint64]int{0: 1, 10: 0} {
		svc := &store{have: map[string]bool{"unused": true}}
		c := Collector{Images: svc, TrashSpace: func(string) uint64 { return trash }, usage: func(string) (uint64, uint64, error) { return 100, 82, nil }}
		for range 2 {
			if _, err := c.Collect(t.Context(), nil, nil); err != nil {
				t.Fatal(err)
			}
		}
		if got := len(svc.have); got != want {
			t.Errorf("with %d bytes in the trash: got %d images left, want %d", trash, got, want)
		}
	}
}
