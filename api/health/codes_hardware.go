package health

// The codes of warnings about a node's disks and memory.
var (
	DiskHealthFailed = define(Definition{
		Code: "disk-health-failed", Severity: SeverityCritical, Relay: RelayAtOnce,
		Title:    "A disk reports that it is failing",
		NextStep: "Check that its data has a backup or another copy, and replace the disk now. `smartctl -x DEVICE` on that node shows the details.",
		Page:     "operate/hardware.md#disks",
	})
	DiskErrors = define(Definition{
		Code: "disk-errors", Severity: SeverityWarning, Relay: RelayAtOnce,
		Title:    "A disk has uncorrectable errors, or has stopped answering",
		NextStep: "Check that its data has a backup or another copy, and replace the disk soon. `smartctl -x DEVICE` on that node shows the details.",
		Page:     "operate/hardware.md#disks",
	})
	DiskWorn = define(Definition{
		Code: "disk-worn", Severity: SeverityWarning, Relay: RelayAtOnce,
		Title:    "An SSD has used most of its rated endurance",
		NextStep: "Order a new SSD, and replace this one. SSDs that mirror each other wear out at the same time.",
		Page:     "operate/hardware.md#disks",
	})
	DiskTemperature = define(Definition{
		Code: "disk-temperature", Severity: SeverityWarning, Relay: RelayAtOnce,
		Title:    "An NVMe disk is too hot or too cold",
		NextStep: "Check the host's fans and airflow, and the temperature of the room.",
		Page:     "operate/hardware.md#disks",
	})
	DiskUnchecked = define(Definition{
		Code: "disk-unchecked", Severity: SeverityInfo,
		Title:    "noded cannot check the health of a disk",
		NextStep: "If smartctl is missing, run `apt-get install smartmontools`. Monitor the disks behind a RAID controller with the host's BMC.",
		Page:     "operate/hardware.md#disks",
	})
	RAIDFailed = define(Definition{
		Code: "raid-failed", Severity: SeverityCritical, Relay: RelayAtOnce,
		Title:    "A software RAID array has failed",
		NextStep: "Check the cables and `journalctl -k` on that node, and do not create the array again, because that can destroy its data. If the disks are lost, restore from a backup.",
		Page:     "operate/hardware.md#software-raid",
	})
	RAIDDegraded = define(Definition{
		Code: "raid-degraded", Severity: SeverityCritical, Relay: RelayAtOnce,
		Title:    "A software RAID array lacks a disk",
		NextStep: "Replace the failed or missing disk, and add the new one with `mdadm ARRAY --add DEVICE` on that node.",
		Page:     "operate/hardware.md#software-raid",
	})
	RAIDRebuilding = define(Definition{
		Code: "raid-rebuilding", Severity: SeverityWarning, Relay: RelayAtOnce,
		Title:    "A software RAID array is rebuilding",
		NextStep: "Remove none of its working disks until the rebuild has ended. `cat /proc/mdstat` on that node shows the time left.",
		Page:     "operate/hardware.md#software-raid",
	})
	RAIDMemberFailed = define(Definition{
		Code: "raid-member-failed", Severity: SeverityWarning, Relay: RelayAtOnce,
		Title:    "A complete software RAID array has a failed disk",
		NextStep: "Run `mdadm ARRAY --remove failed` on that node, replace the disk, and add the new one as a spare.",
		Page:     "operate/hardware.md#software-raid",
	})
	RAIDInactive = define(Definition{
		Code: "raid-inactive", Severity: SeverityWarning, Relay: RelayIfLasting,
		Title:    "A software RAID array has not started",
		NextStep: "Run `mdadm --detail ARRAY` on that node, and reconnect the missing disks. If the array is left from an earlier use of the disks, run `mdadm --stop ARRAY`.",
		Page:     "operate/hardware.md#software-raid",
	})
	MemoryUncorrectedErrors = define(Definition{
		Code: "memory-uncorrected-errors", Severity: SeverityCritical, Relay: RelayAtOnce,
		Title:    "A node's memory has errors that ECC could not correct",
		NextStep: "Drain the node, and replace the memory module. `journalctl -k --grep EDAC` and the BMC's event log identify it.",
		Page:     "operate/hardware.md#memory",
	})
	MemoryCorrectedErrors = define(Definition{
		Code: "memory-corrected-errors", Severity: SeverityWarning, Relay: RelayAtOnce,
		Title:    "A node's memory often needs correction by ECC",
		NextStep: "Replace the memory module at the next maintenance. `journalctl -k --grep EDAC` and the BMC's event log identify it.",
		Page:     "operate/hardware.md#memory",
	})
)
