package health

// Codes of time synchronization.
const (
	TimeNoSource        Code = "time-no-source"
	TimeNotSynchronized Code = "time-not-synchronized"
	TimeSetupFailed     Code = "time-setup-failed"
	TimeSourceRefused   Code = "time-source-refused"
)

var timeDefinitions = []Definition{
	{
		Code: TimeNoSource, Severity: SeverityInfo, Title: "A host has no time source", Page: "operate/time.md#install-chrony",
		NextStep: "Repair the host's time source. To follow the peers instead, run `apt-get install chrony` on it and on them, and check that their firewall and chrony allow its address.",
	},
	{
		Code: TimeNotSynchronized, Severity: SeverityWarning, Title: "A host cannot get the time from the peers", Page: "operate/time.md#check-the-clocks",
		NextStep: "Run `chronyc sources` on the host. Check that chrony runs on the peers, and that UDP port 123 and TCP port 4460 are open there.",
	},
	{
		Code: TimeSourceRefused, Severity: SeverityWarning, Title: "chrony refuses a host's time source", Page: "operate/time.md#use-a-time-server-of-the-site",
		NextStep: "Run `chronyc selectdata -a -v` on the host. Remove unreachable NTS sources from chrony's configuration, or raise maxdistance, and run `systemctl restart chrony`.",
	},
	{
		Code: TimeSetupFailed, Severity: SeverityWarning, Title: "A host's time service does not work", Page: "operate/time.md#check-the-clocks",
		NextStep: "Read `journalctl -u chrony` on the host, correct the cause, and run `systemctl restart chrony`.",
	},
}
