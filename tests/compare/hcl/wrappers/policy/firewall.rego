package main

deny contains message if {
	some change in input.resource_changes
	"create" in change.change.actions
	change.change.after.input.public
	message := sprintf("%s is public", [change.address])
}
