include "root" {
  path = find_in_parent_folders("root.hcl")
}

dependency "subnets" {
  config_path                             = "../subnets"
  mock_outputs                            = { ids = { a = "subnet-mock" } }
  mock_outputs_allowed_terraform_commands = ["plan"]
}

inputs = {
  subnet_ids = dependency.subnets.outputs.ids
}
