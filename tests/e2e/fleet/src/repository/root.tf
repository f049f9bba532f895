module "service" {
  source        = "../../../modules/service"
  name          = local.name
  database_size = local.database_size
  app_size      = local.app_size + local.upstream
  zone          = local.zone
}

output "database_size" { value = module.service.database_size }
