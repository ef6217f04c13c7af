package disks

import "fmt"

// MissingVolumeMessage tells the operator what to do about a volume that is missing from its pool. where is the value
// of Pool.Where.
func MissingVolumeMessage(handle, node, where string) string {
	return fmt.Sprintf("volume %s is not on node %s in %s: mount the disk that holds it there and run `systemctl restart noded`; "+
		"if the data is permanently lost, scale its workload to zero, delete the PVC and its pod, and use `controld backup restore` or start with an empty volume", handle, node, where)
}
