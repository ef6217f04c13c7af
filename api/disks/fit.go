package disks

// RoundUp returns the least space, in bytes, that a volume of this size takes: volumes are whole MiB.
func RoundUp(size int64) int64 {
	const mib = 1 << 20
	return max(size, (size+mib-1)/mib*mib) // the sum overflows for an absurd size
}

// Fit returns the size of a volume for a requested capacity range. It rounds up to a multiple of unit, or of 4096 if
// that would exceed limit. A limit of 0 means no limit.
func Fit(size, limit, smallest, unit int64) (int64, error) {
	got := max(size, smallest, 1)
	for _, u := range []int64{unit, 4096} {
		if up := (got + u - 1) / u * u; limit == 0 || up <= limit {
			return up, nil
		}
	}
	if size <= limit && smallest > limit {
		return 0, Errorf(OutOfRange, "a volume with this file system needs at least %s", Bytes(smallest))
	}
	return 0, Errorf(OutOfRange, "the capacity range from %d to %d bytes contains no multiple of the block size 4096", size, limit)
}
