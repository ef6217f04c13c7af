package disks

// RoundUp returns the least space, in bytes, that a volume of this size takes: volumes are whole MiB.
func RoundUp(size int64) int64 {
	const mib = 1 << 20
	return max(size, (size+mib-1)/mib*mib) // the sum overflows for an absurd size
}

// Fit gives the size of a volume that was asked for with these bounds: a multiple of unit, and
// where the limit (0: none) leaves no room for one, of 4096.
func Fit(size, limit, smallest, unit int64) (int64, error) {
	got := max(size, smallest, 1)
	for _, u := range []int64{unit, 4096} {
		if up := (got + u - 1) / u * u; limit == 0 || up <= limit {
			return up, nil
		}
	}
	if size <= limit && smallest > limit {
		return 0, Errorf(OutOfRange, "a volume with that file system has at least %s", Bytes(smallest))
	}
	return 0, Errorf(OutOfRange, "a volume of %d bytes and at most %d is none of whole blocks of 4096", size, limit)
}
