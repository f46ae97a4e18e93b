using Firecloud.Simulator.Explorer;
using Firecloud.Simulator.Simulation;

return args is ["--explore", .. var rest] ? ExplorerProgram.Run(rest) : SimulationProgram.Run(args);
