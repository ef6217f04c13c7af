package health

// ReaddressFailing means that a peer cannot apply a change of `controld readdress`.
const ReaddressFailing Code = "readdress-failing"

var readdressDefinitions = []Definition{{
	Code: ReaddressFailing, Severity: SeverityWarning, Page: "readdress.md",
	Title:    "A peer cannot complete an address change",
	NextStep: "Correct the cause that the message names. `controld readdress` shows the progress.",
}}
