package heap

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWantsHugePages_OnlyInModeMadvise(t *testing.T) {
	for mode, want := range map[string]bool{"always [madvise] never\n": true, "[always] madvise never\n": false, "always madvise [never]\n": false, "": false} {
		if got := wantsHugePages(mode, ""); got != want {
			t.Errorf("mode %q: got %v, want %v", mode, got, want)
		}
		if wantsHugePages(mode, "fips140=on,disablethp=1") {
			t.Errorf("mode %q with disablethp=1: got true, want false", mode)
		}
	}
}

func TestAnonymousRegions_SkipsFilesAndReservations(t *testing.T) {
	got := anonymousRegions(`00400000-00a00000 rw-p 00000000 fe:00 1234 /usr/bin/controld
10001000-10700000 rw-p 00000000 00:00 0 [anon: Go: heap]
20000000-30000000 ---p 00000000 00:00 0
40000000-40200000 rw-p 00000000 00:00 0
`)
	if want := []uintptr{0x10200000, 0x10400000, 0x40000000}; !slices.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func TestCollapseDenseRegions_LeavesReleasedMemoryAlone(t *testing.T) {
	if !canCollapse() {
		t.Skip("this kernel lacks MADV_COLLAPSE or 4 KiB pages")
	}
	mapping, err := unix.Mmap(-1, 0, 4*hugePageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(mapping) }()
	memory := mapping[-reflect.ValueOf(mapping).Pointer()%hugePageSize:][:3*hugePageSize]
	start := reflect.ValueOf(memory).Pointer()
	_, _ = rand.NewChaCha8([32]byte{}).Read(memory)
	// In mode "always", the kernel could refill the second region without MADV_NOHUGEPAGE.
	released := memory[hugePageSize:][:(maxAbsentPages+1)*basePageSize]
	if err := errors.Join(unix.Madvise(released, unix.MADV_NOHUGEPAGE), unix.Madvise(released, unix.MADV_DONTNEED)); err != nil {
		t.Fatal(err)
	}
	contents := slices.Clone(memory)
	regions := []uintptr{start, start + hugePageSize, start + 2*hugePageSize}
	for result, want := range map[error][]uintptr{nil: {regions[0], regions[2]}, unix.EAGAIN: {regions[0], regions[2]}, unix.ENOMEM: {regions[0]}} {
		var got []uintptr
		err := collapseDenseRegions(regions, func(region uintptr) error {
			got = append(got, region)
			_ = collapse(region) // The host may have no huge page available.
			return result
		})
		if !slices.Equal(got, want) || (err != nil) != errors.Is(result, unix.ENOMEM) {
			t.Errorf("with the result %v: got the regions %x and the error %v, want %x", result, got, err, want)
		}
	}
	if !bytes.Equal(memory, contents) {
		t.Error("got changed memory, want the same contents")
	}
}
