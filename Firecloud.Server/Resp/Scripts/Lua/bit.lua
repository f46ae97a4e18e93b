-- The interface of LuaBitOp, which operates on signed 32-bit integers.
local lib = ...
local bit = {}
lib.globals.bit = lib.protect(bit)

local MASK = 0xffffffff

-- Returns the low 32 bits of a number, which is rounded to the nearest even integer.
local function to_bits(value, position, name)
  return string.unpack("<I4", string.pack("<d", lib.check_number(value, position, name) + 2.0 ^ 52 + 2.0 ^ 51))
end

local function to_signed(bits) return (((bits & MASK) ~ 0x80000000) - 0x80000000) * 1.0 end

for name, apply in pairs({
  tobit = function(x) return x end,
  bnot = function(x) return ~x end,
  bswap = function(x) return (string.unpack(">I4", string.pack("<I4", x))) end,
}) do
  bit[name] = function(x) return to_signed(apply(to_bits(x, 1, name))) end
end

for name, apply in pairs({
  band = function(x, y) return x & y end,
  bor = function(x, y) return x | y end,
  bxor = function(x, y) return x ~ y end,
}) do
  bit[name] = function(...)
    local values = table.pack(...)
    local bits = to_bits(values[1], 1, name)
    for i = 2, values.n do bits = apply(bits, to_bits(values[i], i, name)) end
    return to_signed(bits)
  end
end

for name, apply in pairs({
  lshift = function(x, n) return x << n end,
  rshift = function(x, n) return x >> n end,
  arshift = function(x, n) return ((x ~ 0x80000000) - 0x80000000) >> n end,
  rol = function(x, n) return x << n | x >> (32 - n) end,
  ror = function(x, n) return x >> n | x << (32 - n) end,
}) do
  bit[name] = function(x, n) return to_signed(apply(to_bits(x, 1, name), to_bits(n, 2, name) & 31)) end
end

function bit.tohex(x, digits)
  digits = lib.check_integer(digits, 2, "tohex", 8)
  local text = string.format(digits < 0 and "%08X" or "%08x", (to_bits(x, 1, "tohex")))
  return string.sub(text, 9 - math.min(math.abs(digits), 8))
end
