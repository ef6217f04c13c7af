// Package elapsed computes the age of stored timestamps in a way that is safe against wall clock jumps.
//
// A timestamp in the store was written by another host or an earlier process. Subtracting it from the current time is
// only correct while all clocks are correct. After a clock jump, a failover to a leader whose clock is ahead, a
// shutdown of the whole cluster or a restore of an old snapshot, everything would look hours or years old, and
// controllers that delete by age would delete recent objects.
//
// A Record therefore keeps the history of the clock, as spans in which it ran without a jump. Time during which no
// controller of this cluster was running does not count, so a timeout may take longer but never expires early. The
// record is stored in the ConfigMap controld-clock in kube-system, so an ordinary leader change does not reset any age.
//
// Use Since instead of now.Sub(date) for every timestamp that is read from an object. Use Lasted if the age only
// measures how long something has been healthy, and Passed for a deadline that a user or another program set. Times
// that this process took itself need none of them, because time.Time then includes a monotonic reading.
package elapsed
