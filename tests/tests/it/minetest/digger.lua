-- Stands in for a player: digs stone, and reports the last hundred drops in `report.json`.

local STONE = vector.new(4, 4, 4)
local drops, drop_count = {}, 0

minetest.after(0, function()
    minetest.forceload_block(STONE, true)
    minetest.emerge_area(STONE, STONE)
end)

-- Without a player, drops fall to the ground through this function.
function minetest.add_item(_, item)
    -- Like many mods, this crashes the server on an unknown item.
    local name = minetest.registered_items[ItemStack(item):get_name()].name
    drops[name], drop_count = (drops[name] or 0) + 1, drop_count + 1
end

local function report()
    local boss_hp
    for _, entity in pairs(minetest.luaentities) do
        if entity.name == "cairn:golem" then
            boss_hp = entity.object:get_hp()
        end
    end
    local json = minetest.write_json({ drops = drops, boss_hp = boss_hp, settings = minetest.settings:to_table() })
    assert(minetest.safe_file_write(minetest.get_worldpath() .. "/report.json", json))
end

minetest.register_globalstep(function()
    if minetest.get_node(STONE).name == "ignore" then
        return
    end
    for _ = 1, 10 do
        minetest.set_node(STONE, { name = "default:stone" })
        minetest.node_dig(STONE, minetest.get_node(STONE), nil)
    end
    if drop_count >= 100 then
        report()
        drops, drop_count = {}, 0
    end
end)
