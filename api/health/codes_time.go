package health

// Codes of time synchronization.
var (
	TimeNoSource = define(Definition{
		Code: "time-no-source", Severity: SeverityInfo, Title: "A host has no time source", Page: "operate/time.md#install-chrony",
		NextStep: "Repair the host's time source. To follow the peers instead, run `apt-get install chrony` on it and on them, and check that their firewall and chrony allow its address.",
	})
	TimeNotSynchronized = define(Definition{
		Code: "time-not-synchronized", Severity: SeverityWarning, Relay: RelayIfLasting, Title: "A host cannot get the time from the peers", Page: "operate/time.md#check-the-clocks",
		NextStep: "Run `chronyc sources` on the host. Check that chrony runs on the peers, and that UDP port 123 and TCP port 4460 are open there.",
	})
	TimeSourceRefused = define(Definition{
		Code: "time-source-refused", Severity: SeverityWarning, Relay: RelayIfLasting, Title: "chrony refuses a host's time source", Page: "operate/time.md#use-a-time-server-of-the-site",
		NextStep: "Run `chronyc selectdata -a -v` on the host. Remove unreachable NTS sources from chrony's configuration, or raise maxdistance, and run `systemctl restart chrony`.",
	})
	TimeSetupFailed = define(Definition{
		Code: "time-setup-failed", Severity: SeverityWarning, Relay: RelayIfLasting, Title: "A host's time service does not work", Page: "operate/time.md#check-the-clocks",
		NextStep: "Read `journalctl -u chrony` on the host, correct the cause, and run `systemctl restart chrony`.",
	})
)
