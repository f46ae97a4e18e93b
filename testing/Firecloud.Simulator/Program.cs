using Firecloud.Simulator.Explorer;
using Firecloud.Simulator.Simulation;

return args is ["--explore", .. var rest] ? ModelCheckerProgram.Run(rest) : SimulationProgram.Run(args);
