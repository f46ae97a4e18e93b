-- The interface of Roberto Ierusalimschy's struct library, with the type sizes of a 64-bit little-endian machine.
local lib = ...
local fail, bad_argument, check_string, check_number = lib.fail, lib.bad_argument, lib.check_string, lib.check_number
local find, format, rep, sub, concat = string.find, string.format, string.rep, string.sub, table.concat

local SIZES = { b = 1, B = 1, h = 2, H = 2, i = 4, I = 4, l = 8, L = 8, T = 8, f = 4, d = 8, x = 1, c = 1, s = 0 }
local MAX_INTEGER_BYTES, MAX_ALIGNMENT = 32, 8

local struct = {}
lib.globals.struct = lib.protect(struct)

-- Returns a function that takes the current offset, and returns the next field's letter, size, padding and byte order.
local function read_fields(layout, name)
  layout = check_string(layout, 1, name)
  local position, order, alignment = 1, "<", 1
  return function(offset)
    while position <= #layout do
      local letter = sub(layout, position, position)
      local digits = find("ciI!", letter, 1, true) and string.match(layout, "^%d*", position + 1) or ""
      if #digits > 9 then fail("integral size overflow") end
      local size = tonumber(digits) or SIZES[letter]
      position = position + 1 + #digits
      if letter == "<" or letter == ">" then
        order = letter
      elseif letter == "!" then
        alignment = size or MAX_ALIGNMENT
        if alignment == 0 or alignment & (alignment - 1) ~= 0 then fail(format("alignment %d is not a power of 2", alignment)) end
      elseif letter == "c" or size == 0 then
        return letter, size, 0, order
      elseif size then
        if size > MAX_INTEGER_BYTES then fail(format("integral size %d is larger than limit of %d", size, MAX_INTEGER_BYTES)) end
        local mask = math.min(size, alignment) - 1
        return letter, size, (mask + 1 - (offset & mask)) & mask, order
      elseif letter ~= " " then
        bad_argument(1, name, format("invalid format option '%s'", letter))
      end
    end
  end
end

local function in_order(bytes, order) return order == ">" and string.reverse(bytes) or bytes end

local function pack_field(letter, size, order, value, position)
  if letter == "c" or letter == "s" then
    value = check_string(value, position, "pack")
    if #value < size then bad_argument(position, "pack", "string too short") end
    return letter == "s" and value .. "\0" or size == 0 and value or sub(value, 1, size)
  end
  value = check_number(value, position, "pack")
  if letter == "f" or letter == "d" then return string.pack(order .. letter, value) end
  local bits = lib.truncate(value >= 2.0 ^ 63 and value - 2.0 ^ 64 or value)
  return in_order(sub(string.pack("<i8", bits) .. rep("\0", size - 8), 1, size), order)
end

function struct.pack(layout, ...)
  local next_field, values, count, parts, offset = read_fields(layout, "pack"), { ... }, 0, {}, 0
  while true do
    local letter, size, padding, order = next_field(offset)
    if not letter then return concat(parts) end
    if letter ~= "x" then count = count + 1 end
    parts[#parts + 1] = rep("\0", padding) .. (letter == "x" and "\0" or pack_field(letter, size, order, values[count], count + 1))
    offset = offset + #parts[#parts]
  end
end

local function unpack_number(letter, bytes, order)
  if letter == "f" or letter == "d" then return (string.unpack(order .. letter, bytes)) end
  if bytes == "" then return 0.0 end
  local is_signed = letter == string.lower(letter)
  local bits = string.unpack((is_signed and "<i" or "<I") .. math.min(#bytes, 8), in_order(bytes, order))
  if is_signed then return bits * 1.0 end
  return (bits >> 32) * 2.0 ^ 32 + (bits & 0xffffffff)
end

function struct.unpack(layout, data, start)
  local next_field, values = read_fields(layout, "unpack"), {}
  data = check_string(data, 2, "unpack")
  local offset = lib.check_integer(start, 3, "unpack", 1) - 1
  if offset < 0 then bad_argument(3, "unpack", "offset must be 1 or greater") end
  while true do
    local letter, size, padding, order = next_field(offset)
    if not letter then break end
    offset = offset + padding
    if letter == "c" and size == 0 then
      size = lib.truncate(tonumber(table.remove(values) or "") or fail("format 'c0' needs a previous size"))
    end
    if size < 0 or size > #data - offset then bad_argument(2, "unpack", "data string too short") end
    if letter == "s" then size = (find(data, "\0", offset + 1, true) or fail("unfinished string in data")) - offset end
    local bytes = sub(data, offset + 1, offset + size - (letter == "s" and 1 or 0))
    if letter ~= "x" then
      values[#values + 1] = (letter == "c" or letter == "s") and bytes or unpack_number(letter, bytes, order)
    end
    offset = offset + size
  end
  values[#values + 1] = offset + 1.0
  return lib.globals.unpack(values)
end

function struct.size(layout)
  local next_field, offset = read_fields(layout, "size"), 0
  while true do
    local letter, size, padding = next_field(offset)
    if not letter then return offset * 1.0 end
    if letter == "s" or letter == "c" and size == 0 then
      bad_argument(1, "size", format("option '%s' has no fixed size", letter == "s" and "s" or "c0"))
    end
    offset = offset + padding + size
  end
end
