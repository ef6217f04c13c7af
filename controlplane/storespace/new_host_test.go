package storespace

import "testing"

func TestCheckStart_RefusesAHostThatCannotDecodeTheCRDs(t *testing.T) {
	s := newTestPeer(100).Memory.Store
	for i := range 20 { // Their estimate is 8 GiB.
		must(t, s.Apply(putOfCRD(i, 100_000, 2)).Err)
	}
	for memory, wantRefusal := range map[int64]bool{0: false, 1 << 30: true, 2 << 30: false} {
		if err := CheckStart(s, memory); (err != nil) != wantRefusal {
			t.Errorf("%d MiB: got %v, want a refusal: %t", memory>>20, err, wantRefusal)
		}
	}
}

func TestRequiredMemory_CoversTheHeapAndTheCRDs(t *testing.T) {
	for _, c := range []struct {
		name          string
		liveMiB, crds int
		wantMiB       int64
	}{
		{name: "twice the heap", liveMiB: 1000, wantMiB: 2000},
		{name: "CRDs", liveMiB: 100, crds: 5, wantMiB: 1973},
		{name: "a full cluster", liveMiB: 5000, wantMiB: 7372},
	} {
		p := newTestPeer(100)
		p.capacity = 8 << 30
		p.Memory.Process.Live = func() (int64, uint64) { return int64(c.liveMiB) << 20, 1 }
		for i := range c.crds {
			must(t, p.Memory.Store.Apply(putOfCRD(i, 100_000, 2)).Err)
		}
		if got, err := p.Memory.RequiredMemory(); err != nil || got>>20 != c.wantMiB {
			t.Errorf("%s: got %d MiB and %v, want %d MiB", c.name, got>>20, err, c.wantMiB)
		}
	}
}
