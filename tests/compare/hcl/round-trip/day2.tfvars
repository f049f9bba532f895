zones = { a = 3, c = 4 }
