day = 2
