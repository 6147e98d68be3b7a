// The classes of `quorate demo`.
declare database demo;

class Airport {
    string icao;        // unique
    string iata;        // mostly empty
    string name;
    string city;
    string subd;
    string country;
    double elevation;   // feet
    double lat;
    double lon;
    string tz;
    string lid;

    unique tree<icao> by_icao;
    unique hash<icao> by_icao_hash[30000];
    tree<iata> by_iata;
    tree<country, name desc> by_country;
    hash<tz> by_tz[400];
    list;
};

// All nodes increment the same counters, so they conflict.
class Counter {
    unsigned<4> number;
    unsigned<8> value;

    unique hash<number> by_number[16];
    list;
};

class Account {
    unsigned<4> number;
    signed<8> balance;

    unique tree<number> by_number;
    tree<balance desc> by_balance;
    list;
};

enum Kind { increment, transfer };

// One for each increment and transfer, written in the same transaction.
class Posting {
    unsigned<4> node;
    unsigned<8> number;
    Kind kind;
    unsigned<4> source;     // the counter, or the account that paid
    unsigned<4> target;     // the account that was paid
    unsigned<8> amount;

    unique tree<node, number> by_operation;
    tree<kind, source> by_source;
    list;
};
