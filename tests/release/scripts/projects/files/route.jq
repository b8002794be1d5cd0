if .total >= 100 then to("large") else to("small") end
