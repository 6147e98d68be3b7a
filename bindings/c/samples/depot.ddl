declare database depot;

struct Delivery { string supplier; uint4 amount; };

class Part {
    uint4 number;
    string name;
    int4 stock;
    uint2 pack = 12;
    nullable double weight;
    vector<Delivery> deliveries;

    unique hash<number> by_number;
    tree<name> by_name;
};
