package health

// The codes of a site power-off.
var (
	SitePoweringOff = define(Definition{
		Code: "site-powering-off", Severity: SeverityWarning, Title: "The site is powering off",
		NextStep: "Wait until the hosts are off, or run `controld poweroff --cancel` on a peer.",
		Page:     "availability/site-poweroff.md#cancel-a-power-off",
	})
	SitePoweringOn = define(Definition{
		Code: "site-powering-on", Severity: SeverityWarning, Title: "The site is waiting for its hosts after a power-off",
		NextStep: "Switch the missing hosts on. If one will not return, run `controld poweroff --cancel` so that its pods can move.",
		Page:     "availability/site-poweroff.md#power-the-site-on",
	})
)
