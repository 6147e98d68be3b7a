declare database tiny;

class Score { float level; vector<float> past; unique tree<level> by_level; };
