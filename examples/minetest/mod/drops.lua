-- Stone drops come from the loot table `stone`.

local cairn = ...
local handle_node_drops = minetest.handle_node_drops

function minetest.handle_node_drops(position, drops, digger)
    if minetest.get_node(position).name == "default:stone" then
        drops = cairn.roll("default:stone") or drops
    end
    return handle_node_drops(position, drops, digger)
end
