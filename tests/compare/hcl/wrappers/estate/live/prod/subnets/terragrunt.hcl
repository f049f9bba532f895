include "root" {
  path = find_in_parent_folders("root.hcl")
}

dependency "network" {
  config_path                             = "../network"
  mock_outputs                            = { vpc_id = "vpc-mock" }
  mock_outputs_allowed_terraform_commands = ["plan"]
}

inputs = {
  vpc_id = dependency.network.outputs.vpc_id
  zones  = { a = 1, b = 2, c = 3 }
}
