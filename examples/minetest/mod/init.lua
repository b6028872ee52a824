local insecure = assert(minetest.request_insecure_environment(), "add cairn to secure.trusted_mods")

local function load_part(file, ...)
    return assert(loadfile(minetest.get_modpath("cairn") .. "/" .. file))(...)
end

-- Keep this local: other mods must not reach the FFI.
local cairn = load_part("sdk.lua", insecure)
load_part("drops.lua", cairn)
load_part("bosses.lua", cairn)

minetest.register_globalstep(cairn.tick)

-- Shutdown callbacks also run after a Lua error, which health gates must see as a crash. Only a
-- stop that serve.sh announces with this file is an orderly exit.
minetest.register_on_shutdown(function()
    if os.remove(minetest.get_worldpath() .. "/stopping") then
        cairn.close()
    end
end)
