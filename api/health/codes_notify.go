package health

// The codes of warnings about notifications.
var (
	NotificationsFailing = define(Definition{
		Code: "notifications-failing", Severity: SeverityWarning, Page: "operate/notifications.md#delivery",
		Title:    "Notifications cannot be delivered",
		NextStep: "Run `controld notify test`, and correct the server or its setting. `controld notify` lists the waiting messages.",
	})
	NotificationsOff = define(Definition{
		Code: "notifications-off", Severity: SeverityInfo, Page: "operate/notifications.md",
		Title:    "No notification channel is configured",
		NextStep: "Set notifyMail, notifyWebhook or notifySyslog in controld.yaml, and run `systemctl reload controld` and `controld notify test`.",
	})
)
