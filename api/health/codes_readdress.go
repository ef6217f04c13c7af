package health

// The warnings about `controld readdress` and the addresses that it changes.
var (
	ReaddressFailing = define(Definition{
		Code: "readdress-failing", Severity: SeverityWarning, Page: "operate/readdress.md",
		Title:    "A peer cannot complete an address change",
		NextStep: "Correct the cause that the message names. `controld readdress` shows the progress.",
	})
	ReaddressPlanned = define(Definition{
		Code: "readdress-planned", Severity: SeverityInfo, Page: "operate/readdress.md#progress",
		Title:    "An address change is waiting for the hosts",
		NextStep: "Give the hosts the addresses that `controld readdress` lists, or run `controld readdress --cancel`.",
	})
	PeerAddressesDiffer = define(Definition{
		Code: "peer-addresses-differ", Severity: SeverityWarning, Page: "operate/readdress.md#if-the-peers-disagree",
		Title:    "The peers disagree on the virtual IP",
		NextStep: "Complete or cancel the change that `controld readdress` shows. If there is none, correct the peer that differs.",
	})
)
