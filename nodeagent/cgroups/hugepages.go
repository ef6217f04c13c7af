package cgroups

import (
	"os"
	"strconv"
	"strings"
)

// HugePages returns the huge page sizes that the kernel supports, in bytes, whether or not any pages are allocated.
func HugePages() []int64 {
	entries, _ := os.ReadDir("/sys/kernel/mm/hugepages")
	var out []int64
	for _, e := range entries {
		if kb, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(e.Name(), "hugepages-"), "kB"), 10, 64); err == nil {
			out = append(out, kb<<10)
		}
	}
	return out
}
