package heap

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	hugePageSize = 2 << 20
	basePageSize = 4 << 10
	// maxAbsentPages is how many of a region's 512 pages may become resident only because it turns into a huge page.
	maxAbsentPages = 16
	// A pass is followed by a pause of pauseFactor times its duration, within these limits.
	pauseFactor        = 20
	minPause, maxPause = 10 * time.Second, 5 * time.Minute
)

// UseHugePages periodically moves the densely used parts of this process's memory to transparent huge pages, until ctx
// ends. That saves TLB misses, which are especially slow in a virtual machine.
//
// It acts only if the host leaves huge pages to applications (mode "madvise"), and needs Linux 6.1. It uses
// MADV_COLLAPSE, because with MADV_HUGEPAGE the kernel would also refill memory that Go has released.
// GODEBUG=disablethp=1 turns it off.
func UseHugePages(ctx context.Context, log *slog.Logger) {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled") // The file is missing if the kernel has no support.
	if !wantsHugePages(string(mode), os.Getenv("GODEBUG")) || !canCollapse() {
		return
	}
	for pause := minPause; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		began := time.Now()
		maps, err := os.ReadFile("/proc/self/maps")
		if err == nil {
			err = collapseDenseRegions(anonymousRegions(string(maps)), collapse)
		}
		pause = min(max(minPause, pauseFactor*time.Since(began)), maxPause)
		if err != nil {
			log.Debug("cannot move memory to huge pages; retrying later", "error", err)
			pause = maxPause
		}
	}
}

func wantsHugePages(mode, godebug string) bool {
	return strings.Contains(mode, "[madvise]") && !strings.Contains(godebug, "disablethp=1")
}

// canCollapse reports whether the kernel has the expected page size and accepts MADV_COLLAPSE for an empty range.
func canCollapse() bool {
	return os.Getpagesize() == basePageSize && adviseCollapse(0, 0) == nil
}

// anonymousRegions returns the addresses of the aligned regions of hugePageSize in the private, writable, anonymous
// mappings of a /proc/PID/maps file.
func anonymousRegions(maps string) (regions []uintptr) {
	for line := range strings.Lines(maps) {
		fields := strings.Fields(line)
		if len(fields) < 5 || fields[1] != "rw-p" || fields[4] != "0" {
			continue
		}
		var start, end uintptr
		if _, err := fmt.Sscanf(fields[0], "%x-%x", &start, &end); err != nil {
			continue
		}
		for region := (start + hugePageSize - 1) &^ (hugePageSize - 1); region+hugePageSize <= end; region += hugePageSize {
			regions = append(regions, region)
		}
	}
	return regions
}

// collapseDenseRegions calls collapse for each region that is almost completely resident. It stops when memory is short.
func collapseDenseRegions(regions []uintptr, collapse func(region uintptr) error) error {
	pagemap, err := os.Open("/proc/self/pagemap") // The system call filter of controld.service does not allow mincore.
	if err != nil {
		return err
	}
	defer pagemap.Close()
	// A page that is present but not exclusive is the kernel's shared zero page. See proc_pid_pagemap(5).
	const entrySize, presentAndExclusive = 8, 1<<63 | 1<<56
	entries := make([]byte, hugePageSize/basePageSize*entrySize)
	for _, region := range regions {
		if _, err := pagemap.ReadAt(entries, int64(region/basePageSize*entrySize)); err != nil {
			return err
		}
		absent := 0
		for i := 0; i < len(entries); i += entrySize {
			if binary.NativeEndian.Uint64(entries[i:])&presentAndExclusive != presentAndExclusive {
				absent++
			}
		}
		if absent > maxAbsentPages {
			continue
		}
		// EAGAIN and EINVAL concern only this region: one of its pages is busy, or its mapping is not eligible.
		if err := collapse(region); err != nil && !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINVAL) {
			return fmt.Errorf("allocate a huge page: %w", err)
		}
	}
	return nil
}

// collapse moves a region to a huge page and keeps its contents. It returns at once if the region already is one.
func collapse(region uintptr) error { return adviseCollapse(region, hugePageSize) }

func adviseCollapse(address, length uintptr) error {
	if _, _, errno := unix.Syscall(unix.SYS_MADVISE, address, length, unix.MADV_COLLAPSE); errno != 0 {
		return errno
	}
	return nil
}
