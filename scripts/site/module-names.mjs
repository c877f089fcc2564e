// A plugin for TypeDoc that names each module as programs import it, instead of after its file.

import { Converter } from "typedoc";

export function load(application) {
  application.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.children) {
      module.name = module.name === "index" ? "queen-jobs" : `queen-jobs/${module.name}`;
    }
  });
}
