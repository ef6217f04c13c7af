package disks

import (
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// Whatever the clock said at its deletion, a volume expires between one and three days after a process has first seen it.
// With a correct clock, it stays for at least three days.
func TestProperty_TrashExpirySurvivesAWrongClock(t *testing.T) {
	property.Check(t, 100, func(rt *rapid.T) {
		age := time.Duration(rapid.OneOf(rapid.IntRange(0, 100), rapid.IntRange(-100_000, 100_000)).Draw(rt, "age in hours")) * time.Hour
		var watched time.Duration
		synctest.Test(t, func(*testing.T) {
			var expiry TrashExpiry
			start := time.Now()
			for volumes := []TrashedVolume{{Handle: "default/v", Deleted: start.Add(-age)}}; len(expiry.Expired(volumes)) == 0; {
				<-time.After(time.Hour)
			}
			watched = time.Since(start)
		})
		if watched < 24*time.Hour || watched > TrashRetention || age >= 0 && age+watched < TrashRetention {
			rt.Fatalf("a volume of the age %v expired after %v", age, watched)
		}
		if age >= 0 && age <= 48*time.Hour && age+watched != TrashRetention {
			rt.Fatalf("a volume of the age %v expired after %v, want a total of %v", age, watched, TrashRetention)
		}
	})
}
