using Firecloud.Simulator.ModelChecker;
using Firecloud.Simulator.Simulation;

return args is ["--model-check", .. var rest] ? ModelCheckerProgram.Run(rest) : SimulationProgram.Run(args);
