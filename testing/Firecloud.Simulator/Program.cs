using Firecloud.Simulator;

return args is ["--model-check", .. var rest] ? ModelCheckerProgram.Run(rest) : SimulationProgram.Run(args);
