package disks

import "fmt"

// Bytes formats a size in binary units, such as "1.5 GiB".
func Bytes(n int64) string {
	for i, u := range []string{"TiB", "GiB", "MiB", "KiB"} {
		one := int64(1) << (40 - 10*i)
		if n >= one {
			if n%one == 0 {
				return fmt.Sprintf("%d %s", n/one, u)
			}
			return fmt.Sprintf("%.1f %s", float64(n)/float64(one), u)
		}
	}
	return fmt.Sprintf("%d bytes", n)
}
